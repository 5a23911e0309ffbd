// A topic's records: pages, searches, a key's history, and following it live.
//
// The query has the filters, the order on the screen, and one of: from (read upwards), until (read downwards),
// time (find that record, then use from), follow.

import {list, offsetIn, offsetsOf, recordsBetween} from './api.js';
import {h, patch} from './dom.js';
import {askToDownloadRecords} from './download.js';
import {count, keyText, number, parseKey, visible} from './format.js';
import {field, form, keyField, submit} from './forms.js';
import {live, poll, problem, refreshMs, state, whileWaiting} from './live.js';
import {followedRecords, followPartitions, PartitionScan} from './partitions.js';
import {badge, button, facts, go, heading, href, link, linkButton, pageSize, topicCrumbs} from './parts.js';
import {preview, recordTable} from './record.js';
import {topicHeading} from './topics.js';

const requestsPerSearch = 16; // each scans up to 64 MiB

export function recordsView(view) {
  const {path, query} = view, filter = {text: query.text, key: query.key, header: query.header};
  const isFiltered = Object.values(filter).some(Boolean);
  const jump = ({point}) => go(path, {...filter, order: 'oldest', ...offsetIn(point) === null ? {time: point} : {from: offsetIn(point)}});
  return [
    topicHeading(view, 'records'),
    h('div.tools',
      form('form.row.filters', (values) => go(path, {...values, follow: query.follow}),
        field('Text', 'text', {value: filter.text, placeholder: 'anywhere in a record'}),
        keyField(filter.key),
        field('Header', 'header', {value: filter.header, placeholder: 'name or name=value'}),
        submit('Search'), isFiltered && linkButton('Clear', href(path, {follow: query.follow}))),
      form('form.row', jump, field('Offset or time', 'point', {required: true, value: query.time, placeholder: '120, 2h, 2024-03-01 09:00', title: 'A time is UTC unless it ends like +01:00.'}), submit('Jump', null))),
    read({...view, filter, isFiltered}),
  ];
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

// readablePart sets the end of a topic's offsets while a transaction is open. Following stops at the first open record. A page, a
// search and a download have every acknowledged record, or fail and name the transaction.
function readablePart(topic, isFollowing) {
  const stable = topic.next_offset - (topic.undecided ?? 0);
  return {...topic, next_offset: isFollowing ? stable : topic.range_end ?? stable};
}

// read shows one partition's records until the API says that the topic has several.
function read(view) {
  const {topic, query} = view, region = h('div.stack'), single = new AbortController();
  const offsets = (signal) => offsetsOf(topic, signal).then((got) => readablePart(got, query.follow)).catch((error) => {
    const needsOne = query.from || query.until;
    if (error.reason === 'PARTITIONED' && !needsOne) {
      const partitions = Number(error.metadata.partitions);
      single.abort();
      region.replaceChildren(query.follow ? followPartitions(view) : browse(view, new PartitionScan(view, partitions)));
    }
    throw error;
  });
  const one = {...view, offsets, signal: AbortSignal.any([view.signal, single.signal])};
  region.append(query.follow ? follow(one) : browse(one, new Scan(one)));
  return region;
}

const paramsOf = (filter) => ({...filter, key: parseKey(filter.key)});

// listRows returns a page of records for a table.
const listRows = (topic, filter, params, signal) => list(`topics/${topic}/records`, {...params, ...paramsOf(filter), preview, with_times: true}, signal);

// Scan reads one page of records. With a filter that can take many requests.
class Scan {
  records = [];
  topic = null; // its offsets, once known

  constructor(view) {
    const {query, filter} = view;
    Object.assign(this, {view, query, filter, wanted: query.time ? 1 : pageSize});
    this.isUpwards = Boolean(query.from || query.time || query.order === 'oldest' && !query.until);
  }

  // step makes one request. The range was [first, end), and [from, until) is still unread.
  async step(signal) {
    // The index knows append times, but the table shows the records' own. The filter covers imported records, where they differ.
    const range = {from: this.startTime ?? this.from, until: this.until, time_from: this.query.time, topic_id: this.topic.id};
    if (range.from === this.topic.lowest_offset) range.from = 'earliest'; // retention may have moved on
    const {records, rest} = await listRows(this.topic.name, this.filter,
      {...range, order: this.isUpwards ? 'oldest' : 'newest', n: this.wanted - this.records.length}, signal);
    this.records.push(...records);
    this.startTime = null;
    if (this.isUpwards) this.from = Number(rest?.from ?? this.until);
    else this.until = Number(rest?.until ?? this.from);
    this.isDone = !rest || this.records.length >= this.wanted;
  }

  begin(topic) {
    const clamp = (text, fallback) => Math.min(Math.max(offsetIn(text) ?? fallback, topic.lowest_offset), topic.next_offset);
    this.topic = topic;
    this.startTime = this.query.time;
    this.from = this.first = clamp(this.query.from, 0);
    this.until = this.end = clamp(this.query.until, Infinity);
  }

  // covered returns the offsets that have been read, as [low, high).
  covered() {
    return this.isUpwards ? [this.first, this.from] : [this.until, this.end];
  }

  page(control) {
    return page(this.view, this, control);
  }
}

function browse(view, scan) {
  const {path, query, filter, signal} = view;
  const notice = h('div', h('p.state.loading', {role: 'status'}, 'Loading…')), content = h('div.stack');
  let running = null; // aborts the requests

  function show() {
    const hasFoundTime = scan.isDone && query.time && scan.records.length > 0;
    if (hasFoundTime && !scan.partitions) {
      location.replace(href(path, {...filter, order: 'oldest', from: scan.records[0].offset}));
    } else if (scan.topic) {
      patch(content, scan.page(!scan.isDone && (running ? button('Stop', stop) : button('Continue', start))));
    }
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
        if (!scan.topic) scan.begin(await whileWaiting(notice, () => view.offsets(either)));
        for (; !scan.isDone && requests < requestsPerSearch; requests++) {
          if (view.isFiltered || query.time) {
            patch(notice);
            show();
          }
          await whileWaiting(notice, () => scan.step(either));
        }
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

// page shows a scan. control is the button of one that is not done.
function page({topic, path, query, filter, isFiltered, isHistory, signal}, scan, control) {
  const [low, high] = scan.covered(), {lowest_offset: lowest, next_offset: next} = scan.topic, {order} = query;
  const searched = recordsBetween(scan.topic, low, high);
  const records = scan.records.toSorted((a, b) => order === 'oldest' ? a.offset - b.offset : b.offset - a.offset);
  const pages = (id) => h('nav.row', {'aria-label': 'Pages'},
    linkButton('Oldest', href(path, {...filter, order: 'oldest'})),
    linkButton('← Older', low > lowest && href(path, {...filter, order, until: low}), id && 'older'),
    linkButton('Newer →', high < next && href(path, {...filter, order, from: high}), id && 'newer'),
    button('Newest', () => go(path, filter), {id: id && 'newest'}));
  const empty = () => {
    if (recordsBetween(scan.topic, lowest, next) === 0) return state('The topic has no records', link('Produce one', `topics/${topic}/produce`));
    if (filter.key !== filter.key?.trim()) return state('No record matches', 'The key begins or ends with a space, which counts as part of it.');
    if (isHistory) return state(query.from || query.until ? 'The key has no more records' : 'No record has this key');
    if (isFiltered) return state('No record matches');
    return state(query.time ? 'No record is that new' : 'No records here', `The topic has the offsets ${lowest} to ${next - 1}.`);
  };
  return [
    h('div.heading', pages(true), h('div.row',
      button('Download…', () => askToDownloadRecords(scan.topic, paramsOf(filter), records, signal), {disabled: records.length === 0}),
      linkButton('Follow live', href(path, {...filter, follow: 1}), 'follow'))),
    (isFiltered && !isHistory || control) && h('p.row.progress',
      control && h('progress', {max: recordsBetween(scan.topic, scan.first, scan.end), value: searched, 'aria-label': 'Searched'}), control,
      h('span', {role: 'status'}, `${number(records.length)} found in ${number(searched)} of ${count(recordsBetween(scan.topic, lowest, next), 'record')}`),
      filter.key && !isHistory && link('History of this key', `${path}/history`, {key: filter.key})),
    query.from < lowest && h('p.state.warn', `The records before offset ${lowest} are deleted.`),
    records.length > 0 ? recordTable(topic, records, {search: filter.text, ...isHistory && {hasKeys: false}}) : !control && empty(),
    records.length > 10 && pages(),
  ];
}

// follow asks for the newest records twice a second. Unlike a stream, that costs the same at any rate.
function follow({topic, path, filter, isFiltered, offsets, signal}) {
  let records = [], seen = {}, unsearched = 0;
  const load = async () => {
    const now = await offsets(signal);
    if (now.id !== seen.id) [records, seen, unsearched] = [[], {}, 0];
    if (now.next_offset > (seen.next_offset ?? -1)) {
      const range = {from: seen.next_offset, until: now.next_offset, topic_id: now.id};
      const got = await listRows(topic, filter, {...range, order: 'newest', n: followedRecords}, signal);
      if (got.rest && !isFiltered) records = []; // so that the table has no gap
      else if (got.rest && seen.id !== undefined && got.records.length < followedRecords) unsearched += recordsBetween(now, Number(got.rest.from), Number(got.rest.until));
      records = [...got.records, ...records].slice(0, followedRecords);
      seen = now;
    }
    records = records.filter(({offset}) => offset >= now.lowest_offset);
    return [
      h('div.heading',
        h('p', badge('live', 'good'), ' ', h('span.note', `The newest ${followedRecords} ${isFiltered ? 'matches' : 'records'}`)),
        linkButton('Stop following', href(path, {...filter, until: seen.next_offset}), 'follow')),
      unsearched > 0 && h('p.state.warn', `${count(unsearched, 'record')} arrived too fast to be searched. Stop following to search them.`),
      records.length > 0 ? recordTable(topic, records, {search: filter.text}) : state(isFiltered ? 'Waiting for a match' : 'Waiting for the first record'),
    ];
  };
  return live(signal, load, {ms: 500});
}
