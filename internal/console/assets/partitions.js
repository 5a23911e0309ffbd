// The records of all partitions of a topic. They share no offsets, so pages follow the API's links, and only lead forwards.

import {list} from './api.js';
import {h} from './dom.js';
import {askToDownloadRecords} from './download.js';
import {number, parseKey} from './format.js';
import {live, state} from './live.js';
import {badge, button, go, href, link, linkButton, pageSize, pager} from './parts.js';
import {preview, recordTable} from './record.js';

const newestRead = 1000; // records of all partitions, among which the overview finds the newest

const newestFirst = (a, b) => Date.parse(b.append_time) - Date.parse(a.append_time) || a.partition - b.partition || b.offset - a.offset;

// PartitionScan reads one page. Without a search or an order, that is an overview of the newest records.
export class PartitionScan {
  records = [];

  constructor(view, partitions) {
    const {query, filter, isFiltered} = view;
    Object.assign(this, {view, partitions, topic: {name: view.topic}, filter: {...filter, key: parseKey(filter.key)}});
    this.isOverview = !isFiltered && !query.order && !query.time;
    this.depth = Math.min(pageSize, Math.floor(newestRead / partitions));
    this.wanted = this.isOverview ? 2 * newestRead : pageSize;
    this.range = this.isOverview ? {from: -this.depth} : {order: query.order ?? 'newest', from: query.time, time_from: query.time, page: query.after};
  }

  async step(signal) {
    // The filter comes after the range, whose text cannot hold a binary key.
    const params = {...this.range, ...this.filter, n: this.wanted - this.records.length, preview, with_times: true};
    const {records, rest} = await list(`topics/${this.topic.name}/records`, params, signal);
    this.records.push(...records);
    this.range = rest;
    this.isDone = !rest || this.records.length >= this.wanted;
  }

  table() {
    const {topic, query, filter, isFiltered, isHistory} = this.view;
    const records = query.order === 'oldest' ? this.records : this.records.toSorted(newestFirst).slice(0, pageSize);
    if (records.length > 0) return recordTable(topic, records, {search: filter.text, ...isHistory && {hasKeys: false}});
    if (this.isOverview) return this.isDone && state('The topic has no records', link('Produce one', `topics/${topic}/produce`));
    return this.isDone && state(isFiltered && !query.after ? 'No record matches' : 'No records here');
  }

  caption() {
    const all = `all ${number(this.partitions)} partitions`;
    if (this.isOverview) return `The newest records of ${all}${this.depth < pageSize ? `, at most ${this.depth} of each` : ''}.`;
    const isWhole = !this.range && !this.view.query.after;
    return `${number(this.records.length)} found${isWhole ? ` in ${all}.` : `. The pages go through ${all}, one after another.`}`;
  }

  // page shows the scan. control is the button of one that is not done.
  page(control) {
    const {path, filter, isFiltered, signal} = this.view;
    return [
      h('div.heading',
        h('div.row', linkButton('Oldest', href(path, {...filter, order: 'oldest'})), button('Newest', () => go(path, filter), {id: 'newest'})),
        h('div.row',
          button('Download…', () => askToDownloadRecords(this.topic, this.filter, this.records, signal), {disabled: this.records.length === 0}),
          !isFiltered && linkButton('Follow live', href(path, {follow: 1}), 'follow'))),
      h('p.row.progress', control && h('progress', {'aria-label': 'Searched'}), control, h('span', {role: 'status'}, this.caption())),
      this.table(),
      this.isDone && !this.isOverview && pager(this.view, this.range?.page ?? false),
    ];
  }
}

// followPartitions shows the overview again and again.
export const followPartitions = (view, partitions) => live(view.signal, async () => {
  const scan = new PartitionScan({...view, query: {}}, partitions);
  while (!scan.isDone) await scan.step(view.signal);
  return [
    h('div.heading', h('p', badge('live', 'good'), ' ', h('span.note', scan.caption())), linkButton('Stop following', href(view.path), 'follow')),
    scan.table(),
  ];
});
