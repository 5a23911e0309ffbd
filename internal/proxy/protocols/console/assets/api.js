// Calls the public HTTP API, and holds the user's token.

const tokenName = 'token ' + location.pathname; // another prefix of this host may lead to another cluster

// session has the last response of /v1/health. onchange runs when the token changes, onrefused with the Problem of a 401.
export const session = {token: sessionStorage.getItem(tokenName) ?? '', health: null, onchange() {}, onrefused() {}};

// The token is no cookie, so no other page can make the browser send it. A new tab asks the open ones for it.
const otherTabs = new BroadcastChannel(tokenName);
otherTabs.onmessage = ({data}) => {
  if (data !== null) keepToken(data);
  else if (session.token) otherTabs.postMessage(session.token);
};
if (!session.token) otherTabs.postMessage(null);

function keepToken(token) {
  if (token === session.token) return;
  sessionStorage.setItem(tokenName, session.token = token);
  session.onchange();
}

// setToken signs all tabs in or, with '', out.
export function setToken(token) {
  otherTabs.postMessage(token);
  keepToken(token);
}

// Problem is an error of the API. The status 0 means that no response came.
export class Problem extends Error {
  constructor(status, {message, reason, metadata, count}) {
    super(reason === 'OFFSET_OUT_OF_RANGE' && metadata?.next
      ? `The topic has the offsets from ${metadata.lowest} on, and its next record gets ${metadata.next}.`
      : message.replace(/^\/log\.v1\.\S+: /, ''));
    Object.assign(this, {status, reason, metadata, count, isTransient: [0, 429, 502, 503, 504].includes(status)});
  }
}

// withQuery appends the parameters that are not empty. One can be a Uint8Array.
export function withQuery(path, params = {}) {
  const escape = (value) => value instanceof Uint8Array
    ? Array.from(value, (byte) => '%' + byte.toString(16).padStart(2, '0')).join('')
    : encodeURIComponent(value);
  const pairs = Object.entries(params).filter(([, value]) => (value ?? '') !== '').map(([name, value]) => `${name}=${escape(value)}`);
  return pairs.length ? `${path}?${pairs.join('&')}` : path;
}

export class TooLarge extends Error {}

// readWithin returns the text of a response, and takes its bytes from budget. It stops reading when they are used up.
async function readWithin(response, budget) {
  const reader = response.body.getReader();
  const chunks = [];
  for (;;) {
    const {done, value} = await reader.read();
    if (done) return new Blob(chunks).text();
    budget.bytes -= value.length;
    if (budget.bytes < 0) {
      await reader.cancel();
      throw new TooLarge();
    }
    chunks.push(value);
  }
}

async function request(method, path, params, {signal, body, budget, headers = {}, token = session.token} = {}) {
  const required = document.documentElement.dataset.header;
  headers = new Headers({...headers, ...required && {[required]: 'console'}, ...token && {Authorization: 'Bearer ' + token}});
  let response, text;
  try {
    // Under the page's policy "no-referrer", a browser may send "Origin: null", which the proxy refuses.
    response = await fetch(withQuery('../v1/' + path, params), {method, headers, body, signal, referrerPolicy: 'same-origin', redirect: 'manual'});
    text = await (budget && response.body ? readWithin(response, budget) : response.text());
  } catch (error) {
    signal?.throwIfAborted();
    if (error instanceof TooLarge) throw error;
    throw new Problem(0, {message: 'The proxy does not respond.'});
  }
  if (response.ok) return {text, headers: response.headers};
  const problem = problemOf(response, text);
  if (problem.status === 401 && token === session.token) session.onrefused(problem);
  throw problem;
}

function problemOf({status, statusText, type}, text) {
  if (text.startsWith('{"code":')) return new Problem(status, JSON.parse(text));
  // The API never redirects, so this is a reverse proxy that sends people to its login page.
  if (status === 401 || type === 'opaqueredirect') return new Problem(401, {message: 'Your session has ended.'});
  return new Problem(status, {message: `HTTP ${status} ${statusText}`}); // a reverse proxy has its own error pages
}

export const call = async (...args) => JSON.parse((await request(...args)).text || 'null');

export const get = (path, params, signal) => call('GET', path, params, {signal});

// list returns a page of records, and their lines. If the range has more, rest has the parameters for them.
export async function list(path, params, signal, budget) {
  const {text, headers} = await request('GET', path, params, {signal, budget});
  const lines = text.split('\n').filter(Boolean);
  const link = headers.get('Link')?.match(/<\?(.*?)>/);
  return {
    lines,
    records: lines.map((line) => JSON.parse(line)),
    rest: link && Object.fromEntries(new URLSearchParams(link[1])),
    topicId: headers.get('Logd-Topic-Id'),
  };
}

// listRecords is list for a topic's records. The bound where reading begins, from or with order=newest until, may be a rowKey.
// A plain offset there means partition 0 if the topic has several: it comes from before a growth.
export async function listRecords(topic, params, signal, budget) {
  const [start, end] = params.order === 'newest' ? ['until', 'from'] : ['from', 'until'];
  const isOffset = (bound) => /^\d+$/.test(params[bound]);
  const listAt = (page) => list(`topics/${topic}/records`,
    {...params, page, [start]: null, ...isOffset(end) && {[end]: null}, clean_offset: null}, signal, budget);
  if (/^\d+:\d+$/.test(params[start])) return listAt(params[start]);
  return list(`topics/${topic}/records`, params, signal, budget).catch((error) => {
    if (error.reason === 'PARTITIONED' && isOffset(start)) return listAt(`0:${params[start]}`);
    throw error;
  });
}

// describeTopic returns a topic with its settings, which only the list has.
export async function describeTopic(name, signal) {
  const {topics: [topic]} = await get('topics', {prefix: name, n: 1}, signal);
  if (topic?.name === name) return topic;
  await get(`topics/${name}`, {}, signal); // its error tells a missing topic from a missing permission
  throw new Problem(404, {message: `The topic ${name} does not exist.`});
}

// offsetIn returns the offset that a person has typed, perhaps with separators, or null.
export const offsetIn = (text) => /^#?\d[\d, _]*$/.test(text) ? Number(text.replace(/\D/g, '')) : null;
