// Loads data for a view, keeps it fresh, and shows why there is none.

import {session} from './api.js';
import {h, patch} from './dom.js';

export const refreshMs = 2000;

// refresh makes every live region load now, as after a change.
export const refresh = () => dispatchEvent(new Event('refresh'));

document.addEventListener('visibilitychange', () => document.hidden || refresh());

// poll calls step until it returns false or the signal aborts. A hidden tab makes no requests after the first.
export async function poll(signal, ms, step) {
  let wake;
  addEventListener('refresh', () => wake(), {signal});
  for (let isFirst = true; !signal.aborted; isFirst = false) {
    const woken = new Promise((resolve) => wake = resolve);
    if ((isFirst || !document.hidden) && await step() === false) return;
    setTimeout(wake, ms);
    await woken;
  }
}

export const state = (title, ...text) => h('div.state', h('b', title), text.length > 0 && h('p', text));

// lacksLeader tells that case from the other reasons against writes, like a full disk.
function lacksLeader() {
  const {ok, why} = session.health?.write ?? {};
  return !ok && /no leader|no progress/.test(why);
}

function titleOf({status}) {
  if (status === 503 && lacksLeader()) return 'No leader';
  return {0: 'No connection', 400: 'Not accepted', 403: 'Permission denied', 404: 'Not found', 416: 'No such offset', 429: 'Too busy', 503: 'Unavailable'}[status];
}

export function problem(error, advice) {
  return h('div.state', {role: 'alert', class: error.isTransient ? 'warn' : 'bad'},
    titleOf(error) && h('b', titleOf(error)), h('p', error.message), advice && h('p.note', advice));
}

// whileWaiting returns the result of work. The proxy holds a request while it has no leader, so meanwhile notice says that.
export async function whileWaiting(notice, work) {
  const timer = setInterval(() => {
    if (lacksLeader()) {
      patch(notice, h('div.state.warn', {role: 'alert'}, h('b', 'No leader'), h('p', 'This continues when the cluster has elected one. Anything shown may be out of date.')));
    }
  }, 1000);
  try {
    return await work();
  } finally {
    clearInterval(timer);
  }
}

// live returns a region that shows what load returns, again and again, or only once. With draw, load returns data, and the
// region's method redraw shows that data anew.
export function live(signal, load, {once = false, ms = refreshMs, draw = (nodes) => nodes} = {}) {
  const notice = h('div', h('p.state.loading', {role: 'status'}, 'Loading…')), content = h('div.stack');
  const region = h('div.stack', notice, content);
  poll(signal, ms, async () => {
    try {
      const data = await whileWaiting(notice, load);
      region.redraw = () => patch(content, draw(data));
      region.redraw();
      patch(notice);
      return !once;
    } catch (error) {
      if (!error.isTransient) patch(content);
      patch(notice, problem(error, error.isTransient && `Retrying.${content.firstChild ? ' The data below may be out of date.' : ''}`));
      return error.isTransient || error.status === 404; // each denied request would add a line to the audit log
    }
  });
  return region;
}
