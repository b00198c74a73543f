// Returns each word of code that stands on more than one line, although it would fit on one.
{
  const main = document.querySelector('main');
  for (const details of main.querySelectorAll('details')) details.open = true;

  const broken = [];
  for (const code of main.querySelectorAll('code')) {
    const room = code.closest('pre, p, li, td, th, summary, main').clientWidth;
    // A word may reach over several elements of the highlighting.
    let word = '';
    let boxes = [];
    const endWord = () => {
      const width = boxes.reduce((sum, box) => sum + box.width, 0);
      const isBroken = boxes.some((box) => box.top >= boxes[0].bottom - 2);
      if (isBroken && width < room - 40) broken.push(word);
      word = '';
      boxes = [];
    };
    const walker = document.createTreeWalker(code, NodeFilter.SHOW_TEXT);
    while (walker.nextNode()) {
      for (const part of walker.currentNode.data.matchAll(/\s+|\S+/g)) {
        if (/\s/.test(part[0])) {
          endWord();
          continue;
        }
        const range = new Range();
        range.setStart(walker.currentNode, part.index);
        range.setEnd(walker.currentNode, part.index + part[0].length);
        word += part[0];
        boxes.push(...[...range.getClientRects()].filter((box) => box.width > 0));
      }
    }
    endWord();
  }
  broken;
}
