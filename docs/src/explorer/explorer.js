// The explorer: walks the state graphs in graphs.js, which `cargo book` generates.
//
// The position is a level, one of its programs, and a schedule. The page's address holds all three:
// #LEVEL[:REPAIR][/SCHEDULE]. Text reaches the page only as text nodes, never as markup.

(() => {
  'use strict';

  const root = document.getElementById('explorer');
  // The book's print page contains this script, too.
  if (!root || !window.explorerGraphs || location.pathname.endsWith('/print.html')) return;

  // A link may hold a schedule of any length, so the table shows only its end.
  const SHOWN_STEPS = 100;
  // The longest part of a malformed link that a message repeats.
  const QUOTED_CHARACTERS = 40;

  // ---- The graphs. crates/course/book/src/graphs.rs describes their format. ----

  const { texts, levels } = window.explorerGraphs;
  for (const program of levels.flatMap((level) => level.programs)) {
    program.states = program.states.map(([verdict, fault, distance, memory, places]) => ({
      verdict: texts[verdict],
      fault: texts[fault],
      distance,
      memory: memory.map((value) => texts[value]),
      places: places.map(([line, inside, local, to, text]) => (
        { line, inside, local: texts[local], to, text: texts[text] }
      )),
    }));
  }

  const isBad = (state) => state.verdict === 'bad';

  /** Returns the actor that leads from `state` towards the nearest bad state. */
  function bestActor(program, state) {
    const isCloser = ({ to }) => to !== null && program.states[to].distance === state.distance - 1;
    return state.places.findIndex(isCloser);
  }

  function shortestFailure(program) {
    let schedule = '';
    for (let state = program.states[0]; state.distance > 0;) {
      const actor = bestActor(program, state);
      schedule += actor + 1;
      state = program.states[state.places[actor].to];
    }
    return schedule;
  }

  // ---- The position ----

  let level;
  let program;
  /** The index of the actor of each step. */
  let schedule;
  /** The start, and the state after each step. */
  let path;
  /** The levels whose repairs are on offer. */
  const unlocked = new Set();

  const current = () => path.at(-1);
  const isRepair = () => program !== level.programs[0];
  const digits = () => schedule.map((actor) => actor + 1).join('');

  function address(toProgram, steps = '') {
    return `#${level.name}${toProgram.name && `:${toProgram.name}`}${steps && `/${steps}`}`;
  }

  /** Takes a step. If that is impossible, returns why. */
  function advance(actor) {
    if (current().verdict !== 'running') return 'The run has ended.';
    const { to, text } = current().places[actor];
    if (to === null) return `${program.actors[actor].name} ${text}.`;
    schedule.push(actor);
    path.push(program.states[to]);
    return null;
  }

  /** Follows a link as far as it makes sense. Returns what is wrong with it, if anything. */
  function follow(link) {
    const [, levelName, repairName, steps] = /^([^:/]*)(?::([^/]*))?(?:\/(.*))?$/s.exec(link);
    const named = (list, name) => list.find((item) => item.name === name);
    const names = (list) => list.map((item) => item.name).filter(Boolean).join(', ');
    level = named(levels, levelName) ?? levels[0];
    program = named(level.programs, repairName) ?? level.programs[0];
    schedule = [];
    path = [program.states[0]];
    if (link && level.name !== levelName) {
      return `There is no level ${quote(levelName)}. The levels are ${names(levels)}.`;
    }
    if (repairName && program.name !== repairName) {
      return `This level has no repair ${quote(repairName)}. It has ${names(level.programs)}.`;
    }
    for (const digit of (steps ?? '').replace(/[\s,]/g, '')) {
      const count = program.actors.length;
      const isActor = digit >= '1' && digit <= String(count);
      const why = isActor ? advance(digit - 1) : `${quote(digit)} is not a digit from 1 to ${count}.`;
      if (why) return `Step ${schedule.length + 1} is impossible. ${why} The page stops before it.`;
    }
    return null;
  }

  function quote(text) {
    const start = [...text].slice(0, QUOTED_CHARACTERS).join('');
    return `“${start}${start === text ? '' : '…'}”`;
  }

  // ---- The page ----

  function el(tag, attributes, ...children) {
    const element = document.createElement(tag);
    for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
    element.append(...children);
    return element;
  }

  function button(id, label, action, key) {
    const element = el('button', { type: 'button', id: `explorer-${id}` }, label);
    if (key) element.setAttribute('aria-keyshortcuts', key);
    element.addEventListener('click', action);
    return element;
  }

  function markCurrent(element, kind, isCurrent) {
    if (isCurrent) element.setAttribute('aria-current', kind);
    else element.removeAttribute('aria-current');
  }

  const plural = (count, noun) => `${count} ${noun}${count === 1 ? '' : 's'}`;
  const chapterOf = ({ chapter }) => parseInt(chapter, 10);

  const links = levels.map((each) => (
    el('a', { href: `#${each.name}` }, el('b', {}, chapterOf(each)), ` ${each.title}`)
  ));
  const problem = el('p', { class: 'problem', role: 'alert' });
  const heading = el('div', { class: 'heading', tabindex: -1 });
  const actors = el('div', { class: 'actors' });
  const memory = el('dl', { class: 'memory' });
  const message = el('div', { class: 'message', role: 'status' });
  const proof = el('div', { class: 'proof', role: 'status' });
  const repairs = el('div', { class: 'repairs' });
  const steps = el('div', { class: 'steps' });
  const proveButton = button('prove', 'Check every schedule', prove);

  root.replaceChildren(
    el('nav', { class: 'levels', 'aria-label': 'Levels, by chapter' }, ...links),
    problem,
    heading,
    el('div', { class: 'board' },
      actors,
      el('div', { class: 'panel' },
        el('div', { role: 'group', 'aria-label': 'Shared memory' }, memory),
        message)),
    el('div', { class: 'controls' },
      button('undo', 'Undo', undo, 'u'),
      button('reset', 'Reset', reset, 'r'),
      button('hint', 'Hint', hint, 'h'),
      button('share', 'Copy link', share),
      proveButton),
    proof,
    repairs,
    steps,
  );

  /** Draws what stays the same during a run. Steps keep these elements, and so keep the focus. */
  function drawProgram() {
    links.forEach((link, index) => markCurrent(link, 'page', levels[index] === level));
    const chapter = el('a', { href: `learn/${level.chapter}.html` }, `Chapter\u00a0${chapterOf(level)}`);
    const task = isRepair()
      ? [el('b', {}, 'Repair: '), `${program.title}. Can you still break the program?`]
      : [el('b', {}, 'Your goal: '), level.goal];
    heading.replaceChildren(
      el('div', { class: 'title', role: 'heading', 'aria-level': 2 }, level.title),
      el('p', {}, `${level.story} `, chapter, ' explains more.'),
      el('p', { class: 'goal' }, ...task),
    );
    actors.dataset.count = program.actors.length;
    actors.replaceChildren(...program.actors.map(drawActor));
    proveButton.hidden = !isRepair();
    proof.replaceChildren();
    repairs.replaceChildren();
  }

  function drawActor({ name, code }, index) {
    const before = level.programs[0].actors[index].code;
    const lines = code.map((line) => {
      const isNew = !before.some((old) => old.trim() === line.trim());
      return el('li', isNew ? { class: 'new' } : {}, line);
    });
    const stateId = `explorer-state-${index + 1}`;
    const run = el('button', {
      type: 'button',
      id: `explorer-run-${index + 1}`,
      'aria-label': `Step ${name}`,
      'aria-describedby': stateId,
      'aria-keyshortcuts': index + 1,
    }, el('span', { class: 'key' }, index + 1), name, el('span', { class: 'verb' }, 'Step'));
    const card = el('div', { class: `actor actor-${index + 1}` },
      run,
      el('ol', { 'aria-label': `Code of ${name}` }, ...lines),
      el('div', { class: 'state', id: stateId }));
    card.addEventListener('click', () => step(index));
    return card;
  }

  /** Draws what a step changes. */
  function drawState() {
    const state = current();
    state.places.forEach((place, index) => {
      const card = actors.children[index];
      const [run, code, status] = card.children;
      card.classList.toggle('stuck', place.to === null);
      card.classList.remove('hinted');
      run.setAttribute('aria-disabled', place.to === null);
      [...code.children].forEach((line, at) => markCurrent(line, 'step', at === place.line));
      const notes = [];
      if (place.inside) notes.push(el('span', { class: 'inside' }, 'inside'));
      if (place.local) notes.push(el('span', { class: 'local' }, place.local));
      if (place.to === null) notes.push(el('span', {}, place.text));
      else notes.push(el('span', { class: 'spoken' }, `next line: ${lineOf(state, index)}`));
      status.replaceChildren(...notes);
    });
    const earlier = path.at(-2) ?? state;
    memory.replaceChildren(...program.variables.map((name, index) => {
      const value = state.memory[index];
      const attributes = value === earlier.memory[index] ? {} : { class: 'changed' };
      return el('div', attributes, el('dt', {}, name), el('dd', {}, value));
    }));
    root.dataset.verdict = state.verdict;
    if (isBad(state) || isRepair()) unlocked.add(level);
    if (unlocked.has(level) && !repairs.hasChildNodes()) drawRepairs();
    drawSteps();
    tell(...outcome());
  }

  const lineOf = (state, actor) => program.actors[actor].code[state.places[actor].line].trim();

  /** Returns the sentences about the last step and the state after it. */
  function outcome() {
    const state = current();
    if (!schedule.length) return ['Click a thread to run its marked line.'];
    const actor = schedule.at(-1);
    const last = `${program.actors[actor].name} ${path.at(-2).places[actor].text}. `;
    if (isBad(state)) {
      const cheer = isRepair() ? 'This repair fails. ' : 'You broke it. ';
      return [last, el('b', {}, cheer), `${state.fault} ${program.lesson}`];
    }
    if (state.verdict === 'finished') {
      return [last, el('b', {}, 'This run ended well. '), 'Undo or reset, and try another order.'];
    }
    return [last];
  }

  function tell(...sentences) {
    message.replaceChildren(...sentences);
  }

  function drawRepairs() {
    const choices = level.programs.slice(1).map((repair) => {
      const link = el('a', { href: address(repair) }, repair.title);
      markCurrent(link, 'true', repair === program);
      return el('li', {}, link);
    });
    const back = el('a', { href: address(level.programs[0]) }, 'Back to the program with the bug');
    repairs.replaceChildren(
      el('div', { class: 'subtitle', role: 'heading', 'aria-level': 3 }, 'Choose a repair'),
      el('p', {}, 'Not all of them work. ', isRepair() ? back : ''),
      el('ul', {}, ...choices),
    );
  }

  function drawSteps() {
    const first = Math.max(0, schedule.length - SHOWN_STEPS);
    const rows = schedule.slice(first).map((actor, offset) => {
      const before = path[first + offset];
      return el('tr', { class: `actor-${actor + 1}` },
        el('td', {}, first + offset + 1),
        el('td', { class: 'who' }, program.actors[actor].name),
        el('td', { class: 'line' }, lineOf(before, actor)),
        el('td', {}, before.places[actor].text));
    });
    if (!rows.length) return steps.replaceChildren();
    const header = ['step', 'who', 'line', 'effect'].map((name) => el('th', { scope: 'col' }, name));
    const title = first ? `The last ${SHOWN_STEPS} steps` : `Your schedule: ${digits()}`;
    steps.replaceChildren(
      el('div', { class: 'subtitle', role: 'heading', 'aria-level': 3 }, title),
      el('table', {}, el('thead', {}, el('tr', {}, ...header)), el('tbody', {}, ...rows)),
    );
  }

  /** Draws one square for each state of a program. */
  function drawMap(name, { states }) {
    const count = states.filter(isBad).length;
    const squares = states.map((state) => el('i', isBad(state) ? { class: 'bad' } : {}));
    return el('figure', {},
      el('figcaption', {}, `${name}: ${plural(states.length, 'state')}, ${count || 'none'} bad`),
      el('div', { class: 'map', 'aria-hidden': true }, ...squares));
  }

  // ---- What the reader can do ----

  function moved() {
    problem.replaceChildren();
    drawState();
    history.replaceState(null, '', address(program, digits()));
  }

  function step(actor) {
    if (current().verdict !== 'running') return;
    const why = advance(actor);
    if (why) tell(`${why} Choose another.`);
    else moved();
  }

  function undo() {
    if (!schedule.length) return tell('There is no step to undo.');
    schedule.pop();
    path.pop();
    moved();
  }

  function reset() {
    schedule.length = 0;
    path.length = 1;
    moved();
  }

  function hint() {
    const state = current();
    if (isBad(state)) return tell(...outcome());
    if (state.distance !== null) {
      const actor = bestActor(program, state);
      actors.children[actor].classList.add('hinted');
      const away = plural(state.distance, 'step');
      return tell(`The nearest bad state is ${away} away. Try ${program.actors[actor].name}.`);
    }
    const safe = path.filter(({ distance }) => distance === null).length;
    if (safe < path.length) {
      return tell(`No bad state can be reached from here. Undo ${plural(safe, 'step')}.`);
    }
    tell('No schedule breaks this program.');
    prove();
  }

  async function share() {
    const link = location.href.split('#')[0] + address(program, digits());
    try {
      await navigator.clipboard.writeText(link);
      tell(`Copied: ${link}`);
    } catch {
      tell(`The browser does not allow copying. The link is ${link}`);
    }
  }

  function prove() {
    const isProved = !program.states.some(isBad);
    const next = levels[levels.indexOf(level) + 1];
    const way = el('a', { href: address(program, shortestFailure(program)) }, 'Show a shortest way');
    const onward = next ? el('a', { href: `#${next.name}` }, `Next level: ${next.title}`) : '';
    const verdict = isProved
      ? [el('b', {}, 'No bad state is left. '), `${program.lesson} `, onward]
      : [el('b', {}, 'A bad state is left. '), 'Can you find it? ', way];
    proof.replaceChildren(el('div', { class: isProved ? 'proved' : 'refuted' },
      el('p', {}, ...verdict),
      el('div', { class: 'maps' },
        drawMap('With the bug', level.programs[0]),
        drawMap('With this repair', program))));
  }

  function openLink() {
    let link = location.hash.slice(1);
    try {
      link = decodeURIComponent(link);
    } catch {
      // `follow` reports the stray percent sign.
    }
    // A link to a heading of the page leaves the position as it is.
    const isHeading = document.getElementById(link) !== null;
    if (isHeading && level) return;
    const isFirst = !level;
    const wrong = follow(isHeading ? '' : link);
    problem.replaceChildren(wrong ? `This link does not fit. ${wrong}` : '');
    drawProgram();
    drawState();
    if (isFirst) return;
    // The link that had the focus may be gone, and the new program may be out of sight.
    heading.focus({ preventScroll: true });
    (wrong ? problem : heading).scrollIntoView({ block: 'nearest' });
  }

  // mdBook uses the arrow keys, S, / and ?.
  const KEYS = new Map([['u', undo], ['r', reset], ['h', hint]]);

  document.addEventListener('keydown', (event) => {
    const isOurs = event.target === document.body || event.target.closest('main');
    if (!isOurs || event.ctrlKey || event.metaKey || event.altKey) return;
    const isActor = /^[1-9]$/.test(event.key) && event.key <= program.actors.length;
    const action = isActor ? () => step(event.key - 1) : KEYS.get(event.key.toLowerCase());
    if (!action) return;
    event.preventDefault();
    action();
  });
  window.addEventListener('hashchange', openLink);
  openLink();
})();
