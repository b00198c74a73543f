// Keeps each word of code on one line. A browser would break `--lab` or `a->b` after a hyphen, and
// no style forbids that. A word that is longer than a whole line still breaks.

(() => {
  'use strict';

  for (const code of document.querySelectorAll('main code')) {
    // These lines scroll, and do not break at all.
    if (getComputedStyle(code).whiteSpace === 'pre') continue;
    const walker = document.createTreeWalker(code, NodeFilter.SHOW_TEXT);
    const texts = [];
    while (walker.nextNode()) texts.push(walker.currentNode);
    for (const text of texts) {
      text.replaceWith(...text.data.split(/(\s+)/).map((part) => (/\S/.test(part) ? box(part) : part)));
    }
  }

  function box(word) {
    const span = document.createElement('span');
    Object.assign(span.style, {
      display: 'inline-block',
      // The width of a phone's line, less its margins and an indent.
      maxWidth: 'calc(100vw - 6em)',
      textIndent: 0,
      textDecoration: 'inherit',
    });
    span.textContent = word;
    return span;
  }
})();
