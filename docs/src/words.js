// Keeps each word of code on one line. A browser would break `--lab` or `a->b` after a hyphen, and
// no style forbids only that.

(() => {
  'use strict';

  // How many characters fit on a line of a small phone. A longer word has to break.
  const LONGEST_IN_TEXT = 35;
  const LONGEST_IN_BLOCK = 40;

  for (const code of document.querySelectorAll('main code')) {
    // These lines scroll, and do not break at all.
    if (getComputedStyle(code).whiteSpace === 'pre') continue;
    const longest = code.closest('pre') ? LONGEST_IN_BLOCK : LONGEST_IN_TEXT;
    const keepWhole = (part) => (/\S/.test(part) && part.length <= longest ? unbreakable(part) : part);
    const walker = document.createTreeWalker(code, NodeFilter.SHOW_TEXT);
    const texts = [];
    while (walker.nextNode()) texts.push(walker.currentNode);
    for (const text of texts) text.replaceWith(...text.data.split(/(\s+)/).map(keepWhole));
  }

  function unbreakable(word) {
    const span = document.createElement('span');
    span.style.whiteSpace = 'nowrap';
    span.textContent = word;
    return span;
  }
})();
