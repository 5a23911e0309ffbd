// One record, a table of records, and a key's history.

import {list} from './api.js';
import {h, patch} from './dom.js';
import {bytesOf, date, excerpt, headersOf, hexDump, indentJSON, isJSON, isText, relative, size, visible} from './format.js';
import {live, state} from './live.js';
import {badge, button, facts, heading, href, link, linkButton, pageSize, pager, table, topicCrumbs} from './parts.js';

export const preview = 500; // bytes of a value in a table
const shownAtFirst = 50_000; // characters of a value: a browser takes seconds to lay out a million

// keyLink leads to a key's history, unless the key is too long for a URL.
export function keyLink(topic, key, limit) {
  if (key === undefined) return null;
  const text = h('span.data', excerpt(key, limit));
  return bytesOf(key).length > 4096 ? text : link(text, `topics/${topic}/history`, isText(key) ? {key} : {base64: key.base64});
}

// A client can write the header too, but its record always has a time.
const isErased = (record) => !record.time && record.value === '' && record.headers?.['logd-erased'] !== undefined;
const absence = (record) => record.tombstone ? badge('key deleted', 'warn') : isErased(record) && badge('erased', 'warn');

// marked highlights what the user has searched for, and begins near it.
function marked(text, search) {
  const at = search ? text.toLowerCase().indexOf(search.toLowerCase()) : -1, lead = 24;
  if (at < 0) return text;
  return [at > lead && '…', text.slice(Math.max(0, at - lead), at), h('mark', text.slice(at, at + search.length)), text.slice(at + search.length)];
}

export function valueCell(record, {hasHeaders = true, search} = {}) {
  const data = record.preview ?? record.value, reason = headersOf(record).find(([name]) => name === 'logd-dead-reason');
  const others = headersOf(record).filter(([name]) => !reason || !name.startsWith('logd-dead-'));
  const headers = others.slice(0, 8).map(([name, value]) => `${excerpt(name, 40)}: ${excerpt(value, 60)}`);
  return absence(record) || [
    h('div.data.line', record.size > 1024 && [badge(size(record.size)), ' '], data === '' ? badge('empty') : marked(excerpt(data, preview), search), record.size && '…'),
    reason && h('div.line.error', excerpt(reason[1], preview)),
    hasHeaders && headers.length > 0 && h('div.line.note', marked(headers.join(' · '), search)),
  ];
}

export const recordTable = (topic, records, {hasKeys = records.some(({key}) => key), search} = {}) => table('Records', records, (r) => r.offset, [
  ['Offset', (r) => link(r.offset, `topics/${topic}/records/${r.offset}`), 'number'],
  ['Time', (r) => date(r.time)],
  hasKeys && ['Key', (r) => keyLink(topic, r.key, 48), 'key'],
  ['Value', (r) => valueCell(r, {search}), 'wide'],
]);

export const fullTime = (time) => [
  time.replace('T', ' ').replace('Z', ' UTC '),
  h('span.note', new Date(time).getTimezoneOffset() !== 0 && `${new Date(time).toLocaleString()} local, `, relative(time)),
];

// recordDetails shows a whole record. It is interactive, so it belongs in a region that loads once.
export function recordDetails(topic, record) {
  const headers = headersOf(record), limit = 1000;
  return [
    facts([
      record.time && ['Time', fullTime(record.time)],
      ['Key', keyLink(topic, record.key) ?? h('span.note', 'none')],
      ['Headers', headers.length === 0 ? h('span.note', 'none') : [
        headers.slice(0, limit).map(([name, value]) => h('div', h('b.data', excerpt(name)), ': ', h('span.data', excerpt(value)))),
        headers.length > limit && h('p.note', `${headers.length - limit} more are not shown.`),
      ]],
      absence(record) && ['Value', absence(record)],
    ]),
    !absence(record) && valueViewer(record.value, `${topic}-${record.offset}`),
  ];
}

function valueViewer(value, fileName) {
  const bytes = bytesOf(value), element = h('section.stack', {'aria-label': 'Value'});
  const formats = {
    ...isJSON(value) && {JSON: () => indentJSON(value)},
    Text: () => isText(value) ? value : new TextDecoder().decode(bytes),
    Hex: () => hexDump(bytes),
  };
  const [best, extension] = formats.JSON ? ['JSON', 'json'] : isText(value) && !value.includes('\0') ? ['Text', 'txt'] : ['Hex', 'bin'];
  const download = () => {
    const url = URL.createObjectURL(new Blob([bytes], {type: 'application/octet-stream'}));
    h('a', {href: url, download: `${fileName}.${extension}`}).click();
    setTimeout(URL.revokeObjectURL, 60_000, url);
  };
  const show = (format, limit = shownAtFirst) => {
    const text = visible(formats[format]());
    patch(element,
      h('div.heading', h('h2', 'Value ', h('span.note', size(bytes.length))), h('div.row',
        Object.keys(formats).map((name) => button(name, () => show(name), {'aria-pressed': String(name === format)})), button('Download', download))),
      h('pre.data', {tabindex: 0, class: format === 'Hex' && 'hex'}, text.slice(0, limit)),
      text.length > limit && h('p.row', h('span.note', `This is the first ${Math.ceil(99 * limit / text.length)}%.`), button('Show all', () => show(format, Infinity))));
  };
  show(best);
  return element;
}

export function recordView({topic, offset, signal}) {
  const path = `topics/${topic}/records`, after = Number(offset) + 1;
  const first = async (params) => (await list(path, {n: 1, ...params}, signal)).records[0];
  const neighbours = h('div.row');
  const load = async () => {
    const record = await first({from: offset, until: after});
    const [older, newer] = await Promise.all([{until: offset, order: 'newest'}, {from: after}].map((range) => first({...range, preview: 1}).catch(() => null)));
    patch(neighbours,
      linkButton('← Older', older && href(`${path}/${older.offset}`), 'older'), linkButton('Newer →', newer && href(`${path}/${newer.offset}`), 'newer'),
      linkButton('Show in list', href(`topics/${topic}`, {order: 'oldest', from: offset})));
    return record ? recordDetails(topic, record) : state('No record has this offset', newer ? 'Compaction has removed it.' : 'It is not written yet, or compaction has removed it.');
  };
  return [heading(`Record ${offset}`, topicCrumbs(topic), neighbours), live(signal, load, {once: true})];
}

export function historyView(view) {
  const {topic, path, query, signal} = view;
  const load = async () => {
    const key = query.base64 ? {base64: query.base64} : query.key ?? '';
    const records = [];
    let rest = {from: query.after && Number(query.after) + 1};
    for (const end = Date.now() + 3000; rest && records.length < pageSize && Date.now() < end;) { // without an index, pages come short
      const page = await list(path, {key: bytesOf(key), from: rest.from, n: pageSize - records.length, with_deleted: true, preview}, signal);
      records.push(...page.records);
      rest = page.rest;
    }
    return [
      facts([['Key', h('span.data', excerpt(key))]]),
      records.length > 0 ? recordTable(topic, records, {hasKeys: false}) : state(query.after ? 'The key has no more records' : 'No record has this key'),
      h('div.heading', pager(view, Boolean(rest) && rest.from - 1), rest && isText(key) && link('Search from the newest', `topics/${topic}`, {key})),
    ];
  };
  return [heading('Key history', topicCrumbs(topic)), live(signal, load, {once: true})];
}
