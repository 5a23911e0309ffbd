// The records of all partitions of a topic, in the order of the log. They share no offsets, so pages follow the API's links.

import {list} from './api.js';
import {h} from './dom.js';
import {askToDownloadRecords} from './download.js';
import {number, parseKey} from './format.js';
import {live, state} from './live.js';
import {rowKey} from './names.js';
import {badge, button, go, href, link, linkButton, pageSize, pager} from './parts.js';
import {preview, recordTable} from './record.js';

export const followedRecords = 100;

const paramsOf = (filter) => ({...filter, key: parseKey(filter.key)});

const listRows = ({topic, signal}, params) => list(`topics/${topic}/records`, {...params, preview, with_times: true}, signal);

// PartitionScan reads one page. With a filter that can take many requests.
export class PartitionScan {
  records = [];

  constructor(view, partitions) {
    const {query, filter, isFiltered} = view;
    Object.assign(this, {view, partitions, topic: {name: view.topic}, filter: paramsOf(filter)});
    this.isNewest = !isFiltered && !query.order && !query.after;
    this.range = {order: query.order ?? 'newest', from: query.time, time_from: query.time, page: query.after};
  }

  async step(signal) {
    const {topic} = this.view;
    // The filter comes after the range, whose text cannot hold a binary key.
    const page = await listRows({topic, signal}, {...this.range, ...this.filter, n: pageSize - this.records.length});
    this.records = [...this.records, ...page.records];
    this.range = page.rest;
    this.isDone = !this.range || this.records.length >= pageSize;
  }

  table() {
    const {topic, query, filter, isFiltered, isHistory} = this.view;
    if (this.records.length > 0) return recordTable(topic, this.records, {search: filter.text, ...isHistory && {hasKeys: false}});
    if (this.isNewest) return this.isDone && state('The topic has no records', link('Produce one', `topics/${topic}/produce`));
    return this.isDone && state(isFiltered && !query.after ? 'No record matches' : 'No records here');
  }

  caption() {
    const {query, isFiltered} = this.view, all = `all ${number(this.partitions)} partitions`;
    const order = `, ${query.order === 'oldest' ? 'oldest' : 'newest'} first`;
    return `${isFiltered ? `${number(this.records.length)} found in` : 'The records of'} ${all}${order}.`;
  }

  // page shows the scan. control is the button of one that is not done.
  page(control) {
    const {path, filter, signal} = this.view;
    return [
      h('div.heading',
        h('div.row', linkButton('Oldest', href(path, {...filter, order: 'oldest'})), button('Newest', () => go(path, filter), {id: 'newest'})),
        h('div.row',
          button('Download…', () => askToDownloadRecords(this.topic, this.filter, this.records, signal), {disabled: this.records.length === 0}),
          linkButton('Follow live', href(path, {...filter, follow: 1}), 'follow'))),
      h('p.row.progress', control && h('progress', {'aria-label': 'Searched'}), control, h('span', {role: 'status'}, this.caption())),
      this.table(),
      this.isDone && pager(this.view, this.range?.page ?? false),
    ];
  }
}

// followPartitions asks for the topic's newest record every second, and for more when that has changed.
export function followPartitions(view) {
  const {topic, path, filter, isFiltered, signal} = view;
  let records = [], seen = {}, hasGap = false;

  // search reads only what has arrived since the last time, since a search of all records may take long.
  async function search() {
    const got = await listRows(view, {...paramsOf(filter), order: 'newest', from: seen.time, n: followedRecords});
    hasGap ||= Boolean(seen.time && got.rest) && got.records.length < followedRecords;
    const again = new Set(got.records.map(rowKey));
    return [...got.records, ...records.filter((record) => !again.has(rowKey(record)))].slice(0, followedRecords);
  }

  async function update() {
    const {records: [newest], topicId} = await listRows(view, {order: 'newest', n: 1});
    if (topicId !== seen.topicId) [records, seen, hasGap] = [[], {}, false];
    const now = {topicId, key: newest && rowKey(newest), time: newest?.append_time};
    if (now.key !== seen.key) records = isFiltered ? await search() : (await listRows(view, {order: 'newest', n: followedRecords})).records;
    seen = now;
  }

  return live(signal, async () => {
    await update();
    return [
      h('div.heading',
        h('p', badge('live', 'good'), ' ', h('span.note', `The newest ${isFiltered ? 'matches' : 'records'} of all partitions`)),
        linkButton('Stop following', href(path, filter), 'follow')),
      hasGap && h('p.state.warn', 'Some records arrived too fast to be searched. Stop following to search them.'),
      records.length > 0 ? recordTable(topic, records, {search: filter.text}) : state(isFiltered ? 'Waiting for a match' : 'Waiting for the first record'),
    ];
  }, {ms: 1000});
}
