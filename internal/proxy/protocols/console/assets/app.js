// Shows the view of the URL, the line about health, and the login form.

import {call, get, session, setToken} from './api.js';
import {consumersView, cursorView, cursorsView, queuesView} from './consumers.js';
import {h, patch} from './dom.js';
import {field, form, submit} from './forms.js';
import {groupView, groupsView} from './groups.js';
import {jobView} from './jobs.js';
import {poll, refresh, refreshMs, state} from './live.js';
import {namePattern} from './names.js';
import {describeHealth, nodesView} from './nodes.js';
import {button, heading, link} from './parts.js';
import {produceView} from './produce.js';
import {queueView} from './queue.js';
import {recordView} from './record.js';
import {historyView, recordsView} from './records.js';
import {createView, settingsView} from './settings.js';
import {partitionsView, topicsView} from './topics.js';
import {transactionsView} from './transactions.js';

const patterns = {':topic': `(?<topic>${namePattern})`, ':name': `(?<name>${namePattern})`, ':offset': '(?<offset>\\d+)', ':row': '(?<row>(?:\\d+:)?\\d+)'};

const routes = [
  ['topics', topicsView, 'Topics'],
  ['new-topic', createView, 'Topics'],
  ['topics/:topic', recordsView, 'Topics'],
  ['topics/:topic/records/:row', recordView, 'Topics'],
  ['topics/:topic/history', historyView, 'Topics'],
  ['topics/:topic/consumers', consumersView, 'Topics'],
  ['topics/:topic/produce', produceView, 'Topics'],
  ['topics/:topic/settings', settingsView, 'Topics'],
  ['(topics/:topic/)?cursors', cursorsView, 'Cursors'],
  ['topics/:topic/cursors/:name', cursorView, 'Cursors'],
  ['(topics/:topic/)?queues', queuesView, 'Queues'],
  ['topics/:topic/queues/:name', queueView, 'Queues'],
  ['topics/:topic/queues/:name/jobs/:offset', jobView, 'Queues'],
  ['(topics/:topic/)?groups', groupsView, 'Groups'],
  ['groups/:name', groupView, 'Groups'],
  ['(topics/:topic/)?transactions', transactionsView, 'Transactions'],
  ['topics/:topic/partitions', partitionsView, 'Topics'],
  ['nodes', nodesView, 'Nodes'],
  ['.*', () => [heading('Not found'), state('The console has no page at this address', link('See all topics', 'topics'))]],
].map(([path, build, section]) => ({pattern: new RegExp(`^${path.replace(/:\w+/g, (name) => patterns[name])}$`), build, section}));

const main = document.getElementById('main');
let current; // aborts the requests of the view
let needsLogin = false;
let refusal = ''; // why the last request was refused

function show() {
  const isFirst = !current, focused = document.activeElement.id;
  current?.abort();
  current = new AbortController();
  const [, written, search] = location.hash.match(/^#?\/?(.*?)\/?(?:\?(.*))?$/), path = written.replace(/%3A/gi, ':') || 'topics';
  const {pattern, build, section} = routes.find(({pattern}) => pattern.test(path));
  const view = {...pattern.exec(path).groups, path, query: Object.fromEntries(new URLSearchParams(search)), signal: current.signal};
  main.replaceChildren(h('div.stack', needsLogin ? loginView() : build(view)));
  for (const a of document.getElementById('sections').children) a.ariaCurrent = a.textContent === section ? 'page' : null;
  scrollTo(0, 0);
  if (!isFirst) restoreFocus(needsLogin ? 'field-token' : focused, view.signal);
}

// restoreFocus moves the focus to the new view, and on to the element of that id once it has loaded. Pressing Enter again
// then turns another page.
function restoreFocus(id, signal) {
  const restore = () => id && document.activeElement === main && document.getElementById(id)?.focus({preventScroll: true});
  const observer = new MutationObserver(restore);
  observer.observe(main, {subtree: true, childList: true, attributeFilter: ['id']});
  signal.addEventListener('abort', () => observer.disconnect());
  main.focus({preventScroll: true});
  restore();
}

function loginView() {
  const send = async ({token}) => {
    token = token.replace(/^Bearer\s+/i, '');
    if (/[^!-~]/.test(token)) throw new Error('A token has no spaces, and only ASCII characters.');
    await call('GET', 'health', {}, {token});
    if (token === session.token) session.onchange();
    setToken(token);
  };
  // A reverse proxy such as oauth2-proxy has added the token. Only a reload leads to its login page.
  const isOfReverseProxy = !session.token && !refusal.includes('has no token');
  return form('form.stack.card.login', send, heading('Sign in'),
    isOfReverseProxy && h('p.state.warn', {role: 'alert'}, refusal.replace(/^./, (first) => first.toUpperCase())),
    isOfReverseProxy && h('div.row', button('Reload to sign in again', () => location.reload())),
    session.token && h('p.state.warn', {role: 'alert'}, 'The proxy no longer accepts your token.'),
    field('Token', 'token', {type: 'password', required: true, hint: 'A bearer token of this proxy. The browser forgets it when you close its tabs.'}),
    h('div.row', submit('Sign in'), session.token && button('Sign out', () => setToken(''))));
}

async function showHealth() {
  let tone, text;
  try {
    session.health = needsLogin ? null : await get('health', {}, AbortSignal.timeout(5000));
    if (session.health) [tone, text] = describeHealth(session.health);
  } catch (error) {
    session.health = null;
    if (error.status !== 401) [tone, text] = ['bad', error.status ? error.message : 'The proxy does not respond'];
  }
  patch(document.getElementById('health'), text && h('span', {class: tone}, text));
  patch(document.getElementById('user'), !needsLogin && [session.health?.principal, session.token && button('Sign out', () => setToken(''))]);
}

function setLogin(isNeeded) {
  needsLogin = isNeeded;
  refresh();
  show();
}

session.onchange = () => setLogin(false);
session.onrefused = (problem) => {
  if (needsLogin) return;
  refusal = problem.message;
  setLogin(true);
};
addEventListener('hashchange', show);
document.getElementById('skip').onclick = (event) => {
  event.preventDefault();
  main.focus();
};
poll(new AbortController().signal, refreshMs, showHealth);
show();
