// The lists of cursors and queues, and one cursor.

import {call, describeTopic, get, list} from './api.js';
import {h} from './dom.js';
import {count, duration, number} from './format.js';
import {ask, searchBox} from './forms.js';
import {groupsOfTopic} from './groups.js';
import {live, state} from './live.js';
import {askToRewind} from './losses.js';
import {baseOf} from './names.js';
import {badge, button, danger, go, heading, link, pageSize, pager, table, tiles, topicCrumbs} from './parts.js';
import {preview, recordTable} from './record.js';
import {chart, observe, sparkline} from './series.js';
import {partitionSelect, topicHeading} from './topics.js';
import {heldColumn, heldNote} from './transactions.js';

const pathOf = (kind, {topic, name}) => `topics/${topic}/${kind}/${name}`;

const ageOf = ({lag_ms: ms}) => ms ? duration(ms) : '–';

export const lagTiles = (path, consumer) => [
  ['Lag', [number(consumer.lag), consumer.jobs?.scheduled > 0 && h('span.why', `Including ${number(consumer.jobs.scheduled)} scheduled`)]],
  ['Trend', chart(observe(path, consumer.lag))],
  ['Age of the oldest', ageOf(consumer)],
];

const badgesOf = (c) => [
  c.paused && badge('paused', 'warn'),
  c.paused_partitions && badge(`${c.paused_partitions.length} of ${c.partitions} paused`, 'warn'),
  c.owned && badge('exclusive'),
  c.standbys && badge(count(c.standbys, 'standby')),
  c.cron && badge('periodic'),
  c.rate_limit && badge('rate limit'),
  c.partitions && badge(count(c.partitions, 'partition')),
].filter(Boolean).map((each) => [' ', each]);

const jobsIn = (state) => (queue) => {
  const n = queue.jobs?.[state];
  return n ? h('span', {class: state === 'dead' && 'error'}, link(number(n), pathOf('queues', queue), {state})) : n ?? '–';
};

const kinds = {
  cursors: {
    title: 'Cursor', purpose: 'A cursor stores a reader’s progress. It appears when a reader first uses it.',
    columns: [['Next offset', (c) => c.partitions ? '–' : c.next_offset, 'number']],
  },
  queues: {
    title: 'Queue', purpose: 'A queue shares a topic among workers. It appears when a worker first uses it.',
    columns: ['Ready', 'Leased', 'Scheduled', 'Delayed', 'Blocked', 'Dead'].map((title) => [title, jobsIn(title.toLowerCase()), 'number']),
  },
};

// consumerList shows a page of the cursors or queues at view.path. Each has one row, with the sums of its partitions.
const consumerList = (kind, view) => live(view.signal, async () => {
  const {topic, query: {q, after}} = view, {title, purpose, columns} = kinds[kind];
  const {[kind]: rows, more} = await get(view.path, {contains: q, after, n: pageSize, sum_partitions: true}, view.signal);
  const keyOf = (row) => row.topic === topic ? row.name : `${row.topic}/${row.name}`;
  if (rows.length === 0) return [q || after ? state(`No ${kind} match`) : state(`No ${kind}`, purpose), pager(view, false)];
  return [table(`${title}s`, rows, keyOf, [
    [title, (c) => [link(c.name, pathOf(kind, c)), badgesOf(c)], 'title'],
    rows.some((row) => row.topic !== topic) && ['Topic', (c) => link(c.topic, `topics/${c.topic}`), 'wrap'],
    ['Lag', (c) => number(c.lag), 'number steady'],
    heldColumn(rows, (c) => c.topic),
    ['Trend', (c) => sparkline(observe(pathOf(kind, c), c.lag))],
    ['Oldest', ageOf, 'number steady'],
    ...columns,
  ]), pager(view, more && keyOf(rows.at(-1)))];
});

const listView = (kind, title) => (view) => [
  view.topic ? heading(title, topicCrumbs(view.topic)) : heading(title, [], searchBox(view, `Search ${kind}`)),
  consumerList(kind, view),
];
export const cursorsView = listView('cursors', 'Cursors');
export const queuesView = listView('queues', 'Queues');

export const consumersView = (view) => [
  topicHeading(view, 'consumers'),
  groupsOfTopic(view),
  Object.entries(kinds).map(([kind, {title}]) => [h('h2', `${title}s`), consumerList(kind, {...view, path: `topics/${view.topic}/${kind}`, query: {}})]),
];

// describeConsumer returns the cursor or queue of a view, with the topic's number of partitions. The API counts only those that have it.
export async function describeConsumer({topic, path, signal}) {
  const consumer = await get(path, {}, signal);
  return {...consumer, partitions: consumer.partitions && (await describeTopic(topic, signal)).partitions};
}

export const scopeOf = ({topic}, {partitions}) => partitions && `This applies in all ${partitions} partitions of ${topic}.`;

// partitionSwitch leads from a consumer of all partitions to that of one, and back.
export function partitionSwitch({topic, path}, {partitions}) {
  if (topic === baseOf(topic)) return partitionSelect({name: topic, partitions}, path);
  return link('All partitions', path.replace(/^topics\/[^/]+/, `topics/${baseOf(topic)}`));
}

// deleteButton is only for the whole consumer. In one partition, its readers would create it again and repeat the records.
export function deleteButton({topic, name, path}, noun, ...text) {
  return topic === baseOf(topic) && danger('Delete…', () => ask({
    title: `Delete the ${noun} ${name} of ${topic}?`, text, action: `Delete ${noun}`,
    async send() {
      await call('DELETE', path);
      go(`topics/${topic}/consumers`);
      return `Deleted ${name}.`;
    },
  }));
}

// nextOf returns the cursor of the partition with the oldest unread record, and the first such records.
async function nextOf({topic, name, signal}) {
  const {cursors} = await get(`topics/${topic}/cursors`, {contains: name}, signal);
  const [slowest] = cursors.filter((c) => c.name === name).sort((a, b) => b.lag_ms - a.lag_ms || b.lag - a.lag);
  if (!slowest) return null; // it has just been deleted, or 1,000 rows with similar names precede it
  const n = Math.min(slowest.lag, 5); // a list of more would wait for the held records
  const unread = n > 0 && await list(`topics/${slowest.topic}/records`, {from: slowest.next_offset, n, preview}, signal).catch(() => null); // optional
  return {...slowest, records: unread?.records ?? []};
}

export function cursorView(view) {
  const {topic, name, path, signal} = view;
  return [heading(name, [link('Cursors', 'cursors'), link(topic, `topics/${topic}`)]), live(signal, async () => {
    const cursor = await describeConsumer(view);
    const next = await nextOf(view), where = next?.topic === topic ? '' : ` in ${next?.topic}`;
    return [
      tiles([...lagTiles(path, cursor), next && [`Next offset${where}`, link(next.next_offset, `topics/${next.topic}`, {order: 'oldest', from: next.next_offset})]]),
      await heldNote(cursor, topic, signal),
      cursor.owned && h('p.note', 'An exclusive reader owns this cursor.'),
      cursor.standbys > 0 && h('p.note', `Waiting to take over: ${count(cursor.standbys, 'standby')}.`),
      h('div.row',
        partitionSwitch(view, cursor),
        button('Rewind…', () => askToRewind(view, 'cursor')),
        deleteButton(view, 'cursor', scopeOf(view, cursor), 'Its progress is lost. The records stay.',
          'A reader that still uses the cursor creates it again, and may read all records again.')),
      next?.records.length > 0 && [h('h2', `Next records${where}`), recordTable(next.topic, next.records)],
    ];
  })];
}
