// What a person sees in the console. person_test.go adds this to each page.

window.person = {
  isLeaving: false, // the view changes a moment after the URL
  aim: null,
  hit: false,
  lastClick: null,

  isReady: () => !person.isLeaving && Boolean(document.querySelector('h1')) && !document.querySelector('.loading'),

  scope: () => document.querySelector('dialog[open]') ?? document.body,

  text: () => !person.isLeaving ? person.scope().innerText.replace(/\s+/g, ' ') : '',

  labelOf: (e) => (e.ariaLabel ?? (e.labels?.[0] ?? e).innerText).trim(),

  // control prefers a button to a link with the same label.
  control: (label) => person.isReady() && ['button, input, select, textarea', 'a[href]']
    .flatMap((kind) => [...person.scope().querySelectorAll(kind)])
    .find((e) => !e.disabled && e.checkVisibility() && person.labelOf(e) === label),

  aimAt(label) {
    person.hit = false;
    person.aim = person.control(label);
    if (!person.aim) return [];
    person.aim.scrollIntoView({block: 'center'});
    const {x, y, width, height} = person.aim.getClientRects()[0];
    return [x + width / 2, y + height / 2];
  },

  // wouldDoubleClick reports whether the console would take a click at a point for the second half of a double click.
  wouldDoubleClick: (x, y, last = person.lastClick) => Boolean(last) && performance.now() - last.timeStamp < 550 && Math.hypot(x - last.x, y - last.y) < 10,

  offsets: () => person.isReady() ? [...document.querySelectorAll('tbody td:first-child')].map((td) => Number(td.innerText)) : [],
};

navigation.addEventListener('navigate', (event) => person.isLeaving ||= event.hashChange);
addEventListener('hashchange', () => person.isLeaving = false);

// A refresh can move a control away from the pointer. Such a click does nothing, and the test aims again.
addEventListener('click', (event) => {
  person.lastClick = event;
  if (!person.aim) return;
  person.hit = person.aim.contains(event.target);
  person.aim = null;
  if (person.hit) return;
  event.preventDefault();
  event.stopPropagation();
}, true);
