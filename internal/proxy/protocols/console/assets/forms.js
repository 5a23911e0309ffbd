// Forms, and the dialogs that ask before a change.

import {h, patch} from './dom.js';
import {problem, refresh, whileWaiting} from './live.js';
import {button, href} from './parts.js';

const doubleClickMs = 500, doubleClickPixels = 8;
let lastClick = {timeStamp: -Infinity};

// isRepeat tells the second half of a double click, a double tap or a bouncing key. Not all of them count in detail.
function isRepeat({detail, timeStamp, target, x, y}) {
  const isSamePlace = detail === 0 ? target === lastClick.target : Math.hypot(x - lastClick.x, y - lastClick.y) <= doubleClickPixels;
  return detail > 1 || isSamePlace && timeStamp - lastClick.timeStamp < doubleClickMs;
}

// No button takes such a click. By then the first one may have turned Pause into Resume, or put a dialog's button under the pointer.
document.addEventListener('click', (event) => {
  if (event.target.closest('button') && isRepeat(event)) {
    event.preventDefault();
    event.stopPropagation();
  } else {
    lastClick = event;
  }
}, {capture: true});

// field returns a labelled input. With rows it is a text area, and with options, which are [value, text], a list.
export function field(label, name, {hint, options, ...attributes} = {}) {
  const tag = options ? 'select' : attributes.rows ? 'textarea' : 'input', id = `field-${name}`;
  const input = h(tag, {id, name, spellcheck: 'false', autocapitalize: 'off', 'aria-describedby': hint && `${id}-hint`, ...attributes},
    options?.map(([value, text]) => h('option', {value, selected: value === attributes.value}, text)));
  return h('div.field', {class: attributes.type}, h('label', {for: id}, label), input, hint && h('p.note', {id: `${id}-hint`}, hint));
}

export const submit = (text, kind = 'primary') => h('button', {class: kind}, text);

function valueOf(input) {
  if (input.type === 'checkbox') return input.checked;
  if (input.type === 'file') return input.files[0];
  return 'exact' in input.dataset ? input.value : input.value.trim();
}

// form calls send with the values of its fields, and with those that the user has changed. There an emptied field is 0,
// which resets a setting. It shows what send throws.
export function form(selector, send, ...children) {
  const notice = h('div.outcome'), element = h(selector, {autocomplete: 'off'}, children, notice);
  const read = () => [...element.querySelectorAll('[name]')].map((input) => [input.name, valueOf(input)]);
  const initial = new Map(read());
  element.onsubmit = async (event) => {
    event.preventDefault();
    if (element.ariaBusy) return;
    element.ariaBusy = 'true';
    patch(notice);
    try {
      const changes = read().filter(([name, value]) => value !== initial.get(name)).map(([name, value]) => [name, value === '' ? 0 : value]);
      await whileWaiting(notice, () => send(Object.fromEntries(read()), Object.fromEntries(changes)));
      patch(notice);
    } catch (error) {
      patch(notice, failure(error));
    }
    element.ariaBusy = null;
  };
  return element;
}

const failure = (error) => problem(error, [0, 502, 504].includes(error.status) && 'The request may have taken effect.');

// searchBox filters a list while the user types. It changes view.query in place, so that typing is never interrupted.
export function searchBox(view, label, attributes) {
  let timer;
  const search = (q) => {
    if (view.signal.aborted) return;
    view.query = {...view.query, q, after: undefined};
    history.replaceState(null, '', href(view.path, view.query));
    refresh();
  };
  return h('input.search', {type: 'search', 'aria-label': label, placeholder: label, value: view.query.q, maxlength: 255, ...attributes, oninput({target}) {
    clearTimeout(timer);
    timer = setTimeout(search, 150, target.value.trim());
  }});
}

let toastTimer;

// announce reports a change, and shows its effect.
export function announce(text) {
  const toast = document.getElementById('toast');
  patch(toast, text);
  clearTimeout(toastTimer);
  toastTimer = setTimeout(patch, 6000, toast);
  refresh();
}

function dialog(title, build, stop) {
  document.querySelector('dialog')?.close();
  const onclose = () => {
    if (stop) stop();
    else if (element.querySelector('[aria-busy]')) announce('The request was already sent, and may still take effect.');
    element.remove();
  };
  const element = h('dialog', {'aria-label': title, onclose}, h('h2', title), build(() => element.close()));
  document.getElementById('main').append(element); // so it ends with its view
  element.showModal();
}

// ask opens a dialog. send is as in form, and may return what to announce. The focus starts on a field or on the way out.
// If send can be stopped, stop does that when the dialog closes.
export function ask({title, text = [], fields, action, kind = 'danger', send, stop}) {
  dialog(title, (close) => form('form.stack', async (...values) => {
    const result = await send(...values);
    close();
    if (result) announce(result);
  }, text.filter(Boolean).map((line) => h('p', line)), fields, h('div.row.end', button('Back', close), submit(action, kind))), stop);
}

const busyButtons = new WeakSet(); // a refresh would remove an attribute

// act returns the handler of a button. work may return what to announce. The button ignores clicks until then.
export const act = (work) => async ({currentTarget: pressed}) => {
  if (busyButtons.has(pressed)) return;
  busyButtons.add(pressed);
  const toast = document.getElementById('toast');
  try {
    announce(await whileWaiting(toast, work));
  } catch (error) {
    patch(toast);
    dialog('That did not work', (close) => h('div.stack', failure(error), h('div.row.end', button('Close', close))));
  }
  busyButtons.delete(pressed);
};

export const pointField = (label) => field(label, 'point', {
  required: true, hint: 'An offset, earliest, latest, or when a record was appended: 2024-03-01 09:00 UTC, or an age like 2h.',
});

export const keyField = (value) => field('Key', 'key', {value, placeholder: 'whole, or hex 00 2a', 'data-exact': true});
