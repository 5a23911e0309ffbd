// A topic's records: pages, searches, a key's history, and following it live. A topic may have any number of partitions.
//
// The query has the filters, the order on the screen, and one of: from (read upwards from that record), until (read downwards
// from the one before it), time (find that record, then use from), follow. A record is named by its rowKey.

import {get, listRecords, offsetIn} from './api.js';
import {h, patch} from './dom.js';
import {askToDownloadRecords} from './download.js';
import {count, keyText, number, parseKey, visible} from './format.js';
import {field, form, keyField, submit} from './forms.js';
import {live, poll, problem, refreshMs, state, whileWaiting} from './live.js';
import {withMatchesInView} from './matches.js';
import {baseOf, parseRowKey, partitionName, rowKey} from './names.js';
import {badge, button, facts, go, heading, href, link, linkButton, pageSize, topicCrumbs} from './parts.js';
import {preview, recordTable} from './record.js';
import {topicHeading} from './topics.js';

const requestsPerSearch = 16; // each scans up to 64 MiB
const followedRecords = 100;

export function recordsView(view) {
  const {path, query} = view, filter = {text: query.text, key: query.key, header: query.header};
  const isFiltered = Object.values(filter).some(Boolean);
  return [
    topicHeading(view, 'records'),
    h('div.tools',
      form('form.row.filters', (values) => go(path, {...values, follow: query.follow}),
        field('Text', 'text', {value: filter.text, placeholder: 'anywhere in a record'}),
        keyField(filter.key),
        field('Header', 'header', {value: filter.header, placeholder: 'name or name=value'}),
        submit('Search'), isFiltered && linkButton('Clear', href(path, {follow: query.follow}))),
      form('form.row', ({point}) => jump(view, filter, point),
        field('Offset or time', 'point', {
          required: true, value: query.time, placeholder: '120, 2h, 2024-03-01 09:00',
          title: '2:120 is offset 120 of partition 2. A time is UTC unless it ends like +01:00.',
        }),
        submit('Jump', null))),
    read({...view, filter, isFiltered}),
  ];
}

function jump({topic, path}, filter, point) {
  const upwards = {...filter, order: 'oldest'};
  if (point === 'latest') go(path, filter);
  else if (point === 'earliest') go(path, upwards);
  else if (/^\d+:\d+$/.test(point)) go(`topics/${baseOf(topic)}`, {...upwards, from: point});
  else if (offsetIn(point) !== null) go(path, {...upwards, from: offsetIn(point)});
  else go(path, {...upwards, time: point});
}

// keyOfLink returns the key of a history's URL, or '' if it has no valid one.
function keyOfLink({key = '', base64}) {
  try {
    return base64 ? keyText({base64}) : key;
  } catch {
    return '';
  }
}

// historyView is a search for one key, which the proxy serves from the index if the topic has one.
export function historyView(view) {
  const key = keyOfLink(view.query);
  return [heading('Key history', topicCrumbs(view.topic)), key ? [
    facts([['Key', h('span.data', visible(key))]]),
    read({...view, filter: {key}, isFiltered: true, isHistory: true}),
  ] : state('This address names no key')];
}

const read = (view) => view.query.follow ? follow(view) : browse(view, view.query.time ? new TimeScan(view) : new Scan(view));

const paramsOf = (filter) => ({...filter, key: parseKey(filter.key)});

// listRows returns a page of records for a table. The filter comes after the range, whose text cannot hold a binary key.
async function listRows(topic, filter, range, signal) {
  const page = await listRecords(topic, {...range, ...paramsOf(filter), preview, with_times: true}, signal);
  return {...page, records: await withMatchesInView(topic, page.records, filter.text, signal)};
}

// insideTopic calls list with start, a rowKey. If its partition lacks that offset, it takes the nearest one, and returns it as movedTo.
async function insideTopic(start, list) {
  try {
    return await list(start);
  } catch (error) {
    if (error.reason !== 'OFFSET_OUT_OF_RANGE' || !start) throw error;
    const {partition, offset} = parseRowKey(start), {lowest, next} = error.metadata;
    const movedTo = {partition, offset: Math.min(Math.max(offset, lowest), next)};
    return {...await list(rowKey(movedTo)), movedTo};
  }
}

const rangeFrom = (start, isUpwards) => isUpwards ? {order: 'oldest', from: start} : {order: 'newest', until: start};

// Scan reads one page, and the record that would begin the next. With a filter that can take many requests.
class Scan {
  records = []; // in the order of reading
  rest; // the parameters for what is unread

  constructor({topic, query, filter}) {
    Object.assign(this, {topic, filter, start: query.from || query.until});
    this.isUpwards = Boolean(query.from || query.order === 'oldest' && !query.until);
  }

  async step(signal) {
    const list = (range) => listRows(this.topic, this.filter, {...range, n: pageSize + 1 - this.records.length}, signal);
    const page = await (this.rest ? list(this.rest) : this.begin(list, signal));
    this.records.push(...page.records);
    this.topicId = page.topicId;
    this.rest = page.rest;
    this.isDone = !page.rest || this.records.length > pageSize;
  }

  // begin returns the first page, and finds out whether any record lies on the other side of the start.
  async begin(list, signal) {
    const page = await insideTopic(this.start, (start) => list(rangeFrom(start, this.isUpwards)));
    if (page.movedTo) {
      this.deletedBefore = page.movedTo.offset > parseRowKey(this.start).offset && page.movedTo;
      this.start = String(rowKey(page.movedTo));
    }
    if (this.start) {
      const behind = await insideTopic(this.start, (start) => listRecords(this.topic, {...rangeFrom(start, !this.isUpwards), n: 1, preview: 0}, signal))
        .catch(() => null); // the page on that side will show the error
      this.hasRecordsBehind = behind?.records.length !== 0;
    }
    return page;
  }
}

// TimeScan finds the record for query.time, which may also be like -5.
class TimeScan {
  records = [];

  constructor({topic, query: {time}, filter}) {
    // The index knows append times, but the table shows the records' own. The filter covers imported records, where they differ.
    const since = /^-\d+$/.test(time) ? undefined : time;
    Object.assign(this, {topic, filter, since, isUpwards: true, rest: {from: time, time_from: since}});
  }

  list(range, signal) {
    return listRecords(this.topic, {...range, ...paramsOf(this.filter), preview: 0, with_times: true}, signal);
  }

  async step(signal) {
    const {records: [first], rest} = await this.list({...this.rest, n: 1}, signal);
    this.found = first && this.since ? await this.earliestNear(first, signal) : first;
    this.rest = rest;
    this.isDone = Boolean(first) || !rest;
  }

  // earliestNear returns the record with the earliest wanted time among those that were appended with first or soon after it. A
  // batch is stored partition by partition, so the record of 09:00 can lie pages behind the first one that is not older.
  async earliestNear(first, signal) {
    const range = {from: rowKey(first), until: new Date(Date.parse(first.append_time) + 60_000).toISOString(), time_from: this.since, n: 1000};
    for (let best = first; ;) {
      const {records} = await this.list({...range, time_until: best.time}, signal);
      if (records.length === 0) return best;
      best = records.reduce((a, b) => Date.parse(b.time) < Date.parse(a.time) ? b : a);
    }
  }
}

function browse(view, scan) {
  const {path, query, filter, signal} = view;
  const notice = h('div', h('p.state.loading', {role: 'status'}, 'Loading…')), content = h('div.stack');
  let running = null; // aborts the requests

  function show() {
    if (scan.found) location.replace(href(path, {...filter, order: 'oldest', from: rowKey(scan.found)}));
    else patch(content, page(view, scan, !scan.isDone && (running ? button('Stop', stop) : button('Continue', start))));
  }

  function stop() {
    running?.abort();
    running = null;
    show();
  }

  function start() {
    running = new AbortController();
    const either = AbortSignal.any([signal, running.signal]);
    let requests = 0;
    poll(either, refreshMs, async () => {
      try {
        for (; !scan.isDone && requests < requestsPerSearch; requests++) {
          if (view.isFiltered || query.time) {
            patch(notice);
            show();
          }
          await whileWaiting(notice, () => scan.step(either));
        }
        if (either.aborted) return false;
        patch(notice);
        stop();
      } catch (error) {
        if (either.aborted) return;
        patch(notice, problem(error, error.isTransient && 'Retrying.'));
        if (!error.isTransient) patch(content);
        return Boolean(error.isTransient);
      }
    });
  }

  start();
  return h('div.stack', notice, content);
}

// outcomeOf says what a search has found, and how much of the topic that covers.
function outcomeOf({topic, records, rest, isDone, isUpwards, hasRecordsBehind}) {
  const found = `${number(Math.min(records.length, pageSize))} found`;
  if (records.length > pageSize) return `${found} on this page. There are ${isUpwards ? 'newer' : 'older'} matches too.`;
  if (isDone) return hasRecordsBehind ? `${found} from here to the ${isUpwards ? 'newest' : 'oldest'} record.` : `${found} in all of ${topic}.`;
  const left = rest?.until - rest?.from; // a bookmark does not tell
  return `${found} so far.${left > 0 ? ` Up to ${count(left, 'record')} left to search.` : ''}`;
}

function emptyPage({topic, query, filter, isFiltered, isHistory}, {hasRecordsBehind}) {
  if (filter.key !== filter.key?.trim()) return state('No record matches', 'The key begins or ends with a space, which counts as part of it.');
  if (isHistory) return state(hasRecordsBehind ? 'The key has no more records' : 'No record has this key');
  if (isFiltered) return state('No record matches');
  if (query.time) return state('No record is that new');
  return hasRecordsBehind ? state('No records here') : state('The topic has no records', link('Produce one', `topics/${topic}/produce`));
}

// page shows a scan. control is the button of one that is not done.
function page(view, scan, control) {
  const {topic, path, query: {order, from, time}, filter, isFiltered, isHistory, signal} = view, {isUpwards, topicId, deletedBefore} = scan;
  const shown = scan.records.slice(0, pageSize), beyond = scan.records[pageSize];
  const oldestFirst = isUpwards ? shown : shown.toReversed();
  const behind = scan.hasRecordsBehind && scan.start, ahead = beyond && String(rowKey(isUpwards ? beyond : shown.at(-1)));
  const [older, newer] = isUpwards ? [behind, ahead] : [ahead, behind];
  const pages = (id) => h('nav.row', {'aria-label': 'Pages'},
    linkButton('Oldest', href(path, {...filter, order: 'oldest'})),
    linkButton('← Older', older && href(path, {...filter, order, until: older}), id && 'older'),
    linkButton('Newer →', newer && href(path, {...filter, order, from: newer}), id && 'newer'),
    button('Newest', () => go(path, filter), {id: id && 'newest'}));
  const download = () => askToDownloadRecords({topic, topicId, signal, filter: paramsOf(filter), shown: oldestFirst, hasJumped: order === 'oldest' && Boolean(from)});
  const isOffsetOfFirst = /^\d+$/.test(from) && shown.some((record) => 'partition' in record);
  return [
    h('div.heading', pages(true), h('div.row',
      button('Download…', download, {disabled: shown.length === 0}),
      linkButton('Follow live', href(path, {...filter, follow: 1}), 'follow'))),
    (isFiltered && !isHistory && !time || control) && h('p.row.progress',
      control && h('progress', {'aria-label': 'Searching'}), control, h('span', {role: 'status'}, outcomeOf(scan)),
      filter.key && !isHistory && link('History of this key', `topics/${baseOf(topic)}/history`, {key: filter.key})),
    deletedBefore && h('p.state.warn', `The records before offset ${rowKey(deletedBefore)} are deleted.`),
    isOffsetOfFirst && h('p.note', `This is offset ${from} of partition 0. For partition 1, jump to 1:${from}.`),
    shown.length > 0
      ? recordTable(topic, order === 'oldest' ? oldestFirst : oldestFirst.toReversed(), {topicId, search: filter.text, ...isHistory && {hasKeys: false}})
      : !control && emptyPage(view, scan),
    shown.length > 10 && pages(),
  ];
}

// withoutDeleted drops the records that lie below the lowest offset of their partition by now.
async function withoutDeleted(topic, records, signal) {
  const lowest = new Map();
  await Promise.all([...new Set(records.map(({partition}) => partition))].map(async (partition) => {
    lowest.set(partition, (await get(`topics/${partitionName(topic, partition)}`, {}, signal)).lowest_offset);
  }));
  return records.filter(({partition, offset}) => offset >= lowest.get(partition));
}

// follow asks for the newest record twice a second, and for more when that has changed. Unlike a stream, that costs the same at any rate.
function follow({topic, path, filter, isFiltered, signal}) {
  let records = [], seen = {}, hasGap = false;

  // addArrivals reads only what was appended since the last time, since a search of all records may take long.
  async function addArrivals(range) {
    const got = await listRows(topic, filter, {...range, from: seen.time, n: followedRecords}, signal);
    hasGap ||= isFiltered && Boolean(seen.time && got.rest) && got.records.length < followedRecords;
    const again = new Set(got.records.map(rowKey));
    const earlier = got.rest && !isFiltered ? [] : records.filter((record) => !again.has(rowKey(record))); // so that the table has no gap
    records = [...got.records, ...earlier].slice(0, followedRecords);
  }

  async function update() {
    const {lowest_offset: lowest, next_offset: next, undecided} = await get(`topics/${topic}`, {}, signal);
    const range = {order: 'newest', until: undecided && next - undecided}; // following stops at the first record of an open transaction
    const {records: [newest], topicId} = await listRecords(topic, {...range, n: 1, preview: 0, with_times: true}, signal);
    const now = {topicId, lowest, newest: newest && rowKey(newest), time: newest?.append_time, hasPartitions: newest?.partition !== undefined};
    // A growth changes the rowKeys.
    if (now.topicId !== seen.topicId || now.hasPartitions !== seen.hasPartitions) [records, seen, hasGap] = [[], {}, false];
    if (now.lowest !== seen.lowest) records = await withoutDeleted(topic, records, signal);
    if (now.newest !== seen.newest) await addArrivals(range);
    seen = now;
  }

  return live(signal, async () => {
    await update();
    const oldestOfPage = records.slice(0, pageSize).at(-1);
    return [
      h('div.heading',
        h('p', badge('live', 'good'), ' ', h('span.note', `The newest ${followedRecords} ${isFiltered ? 'matches' : 'records'}`)),
        linkButton('Stop following', href(path, {...filter, from: oldestOfPage && rowKey(oldestOfPage)}), 'follow')),
      hasGap && h('p.state.warn', 'Some records arrived too fast to be searched. Stop following to search them.'),
      records.length > 0
        ? recordTable(topic, records, {topicId: seen.topicId, search: filter.text})
        : state(isFiltered ? 'Waiting for a match' : 'Waiting for the first record'),
    ];
  }, {ms: 500});
}
