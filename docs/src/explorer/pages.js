// Puts a board on a page. The explorer's own page gives it the address and the keyboard. A chapter
// keeps both for itself.

(() => {
  'use strict';

  const { book, levels, named, progress, createBoard, drawMark, pageUrl, el, markCurrent } = Explorer;

  /** Fills an element of the class `explorer`. `index` counts these elements on the page. */
  Explorer.show = (root, index) => {
    if (root.dataset.level === undefined) showAllLevels(root);
    else showOneLevel(root, `explorer-${index + 1}`);
  };

  function showOneLevel(root, id) {
    const level = named(levels, root.dataset.level);
    if (!level) return root.replaceChildren(`The explorer has no level “${root.dataset.level}”.`);

    const board = createBoard({
      id,
      rank: 3,
      linkTo,
      aside: (run) => el('a', { href: pageUrl(run.address) }, 'All levels'),
      onward: () => '',
      onChange() {},
    });

    /** The link leads to the explorer's page only if it is opened in another tab or window. */
    function linkTo(address, ...children) {
      const link = el('a', { href: pageUrl(address) }, ...children);
      link.addEventListener('click', (event) => {
        if (event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
        event.preventDefault();
        board.open(address, { isVisit: true });
        board.focus();
        // On a phone, the repairs are a screen below the program.
        if (root.querySelector('.actor').getBoundingClientRect().top < 0) board.reveal();
      });
      return link;
    }

    const resume = () => board.open(progress.lastAddress(level), { isVisit: false });
    resume();
    progress.watch(resume);
    // A click anywhere in the level gives it the focus, and with that the keys.
    root.tabIndex = -1;
    root.setAttribute('role', 'group');
    root.setAttribute('aria-label', `Explorer: ${level.title}`);
    root.addEventListener('keydown', (event) => board.press(event));
    root.replaceChildren(board.element);
  }

  function showAllLevels(root) {
    const board = createBoard({
      id: 'explorer',
      rank: 2,
      linkTo: (address, ...children) => el('a', { href: `#${address}` }, ...children),
      aside: ({ level }) => (
        el('a', { href: new URL(`course/${level.chapter}.html`, book) }, `Chapter ${chapterOf(level)}`)
      ),
      onward(level) {
        const next = levels[levels.indexOf(level) + 1];
        return next ? el('a', { href: `#${progress.lastAddress(next)}` }, `Next level: ${next.title}`) : '';
      },
      onChange(run) {
        history.replaceState(null, '', `#${run.address}`);
        drawLevels();
      },
    });
    board.element.querySelector('.steps').open = true;

    const links = levels.map(() => el('a', {}));

    function drawLevels() {
      levels.forEach((level, index) => {
        const link = links[index];
        link.href = `#${progress.lastAddress(level)}`;
        link.replaceChildren(el('b', {}, chapterOf(level)), el('span', {}, level.title), drawMark(progress.ofLevel(level)));
        markCurrent(link, 'page', level === board.run.level);
      });
    }

    function forget() {
      progress.forget();
      history.replaceState(null, '', location.pathname + location.search);
      board.open(progress.lastAddress(), { isVisit: false });
      drawLevels();
    }

    function openLink() {
      let link = location.hash.slice(1);
      try {
        link = decodeURIComponent(link);
      } catch {
        // The board reports the stray percent sign.
      }
      const isFirst = !board.run;
      // A link to a heading of the page leaves the run as it is.
      const isVisit = link !== '' && document.getElementById(link) === null;
      if (!isVisit && link !== '' && !isFirst) return;
      board.open(isVisit ? link : progress.lastAddress(), { isVisit });
      drawLevels();
      if (isFirst) return;
      board.focus();
      board.reveal();
    }

    root.replaceChildren(
      el('div', { class: 'menu' },
        el('nav', { class: 'levels', 'aria-label': 'Levels, by chapter' }, ...links),
        createForgetButton(forget)),
      board.element,
    );
    document.addEventListener('keydown', (event) => {
      if (event.target === document.body || event.target.closest('main')) board.press(event);
    });
    addEventListener('hashchange', openLink);
    progress.watch(() => {
      board.drawRepairs();
      drawLevels();
    });
    openLink();
  }

  /** Creates a button that calls `forget` at the second click in a row. */
  function createForgetButton(forget) {
    const label = 'Forget my progress';
    const button = el('button', { type: 'button', id: 'explorer-forget', class: 'forget' }, label);
    button.addEventListener('click', () => {
      const isConfirmed = button.textContent !== label;
      button.textContent = isConfirmed ? label : 'Click again to forget it';
      if (isConfirmed) forget();
    });
    button.addEventListener('blur', () => { button.textContent = label; });
    return button;
  }

  const chapterOf = ({ chapter }) => parseInt(chapter, 10);
})();
