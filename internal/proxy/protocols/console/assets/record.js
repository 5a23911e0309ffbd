// One record, and a table of records.

import {describeTopic, listRecords} from './api.js';
import {h, patch} from './dom.js';
import {saveFile} from './download.js';
import {bytesOf, date, dateIn, excerpt, headersOf, hexDump, indentJSON, isBinary, isJSON, isText, keyText, relative, shortKey, size, visible} from './format.js';
import {live, state} from './live.js';
import {marked} from './matches.js';
import {baseOf, parseRowKey, partitionName, rowKey} from './names.js';
import {badge, button, facts, heading, href, link, linkButton, table, topicCrumbs} from './parts.js';

export const preview = 500; // bytes of a value in a table
const shownAtFirst = 50_000; // characters of a value: a browser takes seconds to lay out a million

// keyLink leads to a key's history in all partitions, unless the key is too long for a URL.
export function keyLink(topic, key, format = shortKey) {
  if (key === undefined) return null;
  const text = h('span.data', format(key));
  if (bytesOf(key).length > 4096) return text;
  return h('a', {href: href(`topics/${baseOf(topic)}/history`, {key: keyText(key)}), title: keyText(key)}, text);
}

// A client can write the header too, but its record always has a time.
const isErased = (record) => !record.time && record.value === '' && record.headers?.['logd-erased'] !== undefined;
const absence = (record) => record.tombstone ? badge('key deleted', 'warn') : isErased(record) && badge('erased', 'warn');

export function valueCell(record, {hasHeaders = true, search} = {}) {
  const data = record.preview ?? record.value, reason = headersOf(record).find(([name]) => name === 'logd-dead-reason');
  const others = headersOf(record).filter(([name]) => !reason || !name.startsWith('logd-dead-'));
  others.sort(([a], [b]) => Number(a === 'logd-salt') - Number(b === 'logd-salt')); // random digits would push the writer out of sight
  const headers = others.slice(0, 8).map(([name, value]) => `${excerpt(name, 40)}: ${excerpt(value, 60)}`);
  return absence(record) || [
    h('div.data.line', record.size > 1024 && [badge(size(record.size)), ' '], data === '' ? badge(record.null_value ? 'null' : 'empty') : marked(excerpt(data, preview), search), record.size && '…'),
    reason && h('div.line.error', excerpt(reason[1], preview)),
    hasHeaders && headers.length > 0 && h('div.line.note', marked(headers.join(' · '), search)),
  ];
}

// A producer chooses a record's time. So the table adds the append time where the two are over a minute apart.
function timeCell({time, append_time: appended}) {
  const differs = Math.abs(Date.parse(time) - Date.parse(appended)) > 60_000;
  return [date(time), differs && h('div.note', `appended ${date(appended)}`)];
}

export const partitionColumn = (rows, pathOf) =>
  rows.some((row) => 'partition' in row) && ['Partition', ({partition = 0}) => link(partition, pathOf(partition)), 'number'];

// With topicId, a record's link never leads to a later topic of the same name.
export const recordTable = (topic, records, {hasKeys = records.some(({key}) => key), search, topicId} = {}) => table('Records', records, rowKey, [
  partitionColumn(records, (partition) => `topics/${partitionName(topic, partition)}`),
  ['Offset', (r) => link(r.offset, `topics/${topic}/records/${rowKey(r)}`, {topic_id: topicId}), 'number'],
  ['Time', timeCell],
  hasKeys && ['Key', (r) => keyLink(topic, r.key), 'key'],
  ['Value', (r) => valueCell(r, {search}), 'wide'],
]);

export const fullTime = (time, zone) => [
  time.replace('T', ' ').replace('Z', ' UTC '),
  h('span.note', [dateIn(time, zone), relative(time)].filter(Boolean).join(', ')),
];

// writerOf shows the header logd-writer, and whether a client could have forged it. The topic's settings need a leader,
// so the record does not wait for them.
function writerOf(topic, record) {
  const [, writer] = headersOf(record).findLast(([name]) => name === 'logd-writer') ?? [];
  if (writer === undefined) return null;
  const verdict = h('span.note', 'not checked');
  describeTopic(topic).then(({append_only: isAppendOnly, append_only_from: from = 0}) => patch(verdict,
    isAppendOnly && record.offset >= from ? 'set by the cluster' : [badge('unverified', 'warn'), ' Append-only does not cover this record, so a client may have set it.']),
  () => {});
  return ['Writer', [writer === '' ? 'none' : h('span.data', excerpt(writer)), ' ', verdict]];
}

// recordDetails shows a whole record. It is interactive, so it belongs in a region that loads once.
export function recordDetails(topic, record) {
  const headers = headersOf(record), limit = 1000;
  const noValue = absence(record) || record.null_value && badge('null');
  const partition = partitionName(topic, record.partition);
  return [
    facts([
      'partition' in record && ['Partition', link(partition, `topics/${partition}`, {order: 'oldest', from: record.offset})],
      record.time && ['Time', fullTime(record.time)],
      record.append_time && ['Appended', fullTime(record.append_time)],
      writerOf(topic, record),
      record.due && ['Scheduled for', fullTime(record.due)],
      record.priority && ['Priority', record.priority],
      ['Key', keyLink(topic, record.key, keyText) ?? h('span.note', record.empty_key ? 'empty' : 'none')],
      ['Headers', headers.length === 0 ? h('span.note', 'none') : [
        headers.slice(0, limit).map(([name, value, isNull]) => h('div', h('b.data', excerpt(name)), ': ', isNull ? badge('null') : h('span.data', excerpt(value)))),
        headers.length > limit && h('p.note', `${headers.length - limit} more are not shown.`),
      ]],
      noValue && ['Value', noValue],
    ]),
    !noValue && valueViewer(record.value, `${partition}-${record.offset}`),
  ];
}

function valueViewer(value, fileName) {
  const bytes = bytesOf(value), element = h('section.stack', {'aria-label': 'Value'});
  const formats = {
    ...isJSON(value) && {JSON: () => indentJSON(value)},
    Text: () => isText(value) ? value : new TextDecoder().decode(bytes),
    Hex: () => hexDump(bytes),
  };
  const [best, extension] = formats.JSON ? ['JSON', 'json'] : isBinary(value) ? ['Hex', 'bin'] : ['Text', 'txt'];
  const download = () => saveFile(`${fileName}.${extension}`, [bytes]);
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

export function recordView({topic, row, path, query, signal}) {
  const wanted = parseRowKey(row), neighbours = h('div.row');
  const isWanted = (record) => record?.offset === wanted.offset && (record.partition ?? 0) === (wanted.partition ?? 0);
  const list = (params) => listRecords(topic, {topic_id: query.topic_id, ...params}, signal);

  // showNeighbours does not hold up the record: an open transaction can make a list wait.
  async function showNeighbours(topicId) {
    const near = async (range) => (await list({...range, preview: 0}).catch(() => null))?.records.find((record) => !isWanted(record));
    const [older, newer] = await Promise.all([near({until: row, order: 'newest', n: 1}), near({from: row, n: 2})]);
    const urlOf = (record) => record && href(`topics/${topic}/records/${rowKey(record)}`, {topic_id: topicId});
    patch(neighbours, linkButton('← Older', urlOf(older), 'older'), linkButton('Newer →', urlOf(newer), 'newer'),
      linkButton('Show in list', href(`topics/${topic}`, {order: 'oldest', from: row})));
  }

  const load = async () => {
    let page;
    try {
      page = await list({from: row, n: 1, with_times: true});
    } catch (error) {
      if (error.reason !== 'TOPIC_NOT_FOUND' || !query.topic_id) throw error;
      return state('The topic of this record was deleted', 'A new topic of the same name has other records.');
    }
    const {records: [record], topicId} = page;
    // Whoever copies the address then gets this topic's record or none.
    if (!signal.aborted) history.replaceState(null, '', href(path, {topic_id: topicId}));
    showNeighbours(topicId);
    if (isWanted(record)) return recordDetails(topic, record);
    return state('No record has this offset', 'Compaction has removed it, or it is not written yet.');
  };
  return [heading(`Record ${row}`, topicCrumbs(topic), neighbours), live(signal, load, {once: true})];
}
