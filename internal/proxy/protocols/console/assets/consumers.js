// The lists of cursors and queues, and one cursor.

import {call, describeTopic, get, list, locate, offsetIn, recordsBetween} from './api.js';
import {h} from './dom.js';
import {count, duration, number} from './format.js';
import {ask, field, pointField, searchBox} from './forms.js';
import {groupsOfTopic} from './groups.js';
import {live, state} from './live.js';
import {baseOf} from './names.js';
import {badge, button, danger, go, heading, link, pageSize, pager, table, tiles, topicCrumbs} from './parts.js';
import {preview, recordTable} from './record.js';
import {chart, observe, sparkline} from './series.js';
import {partitionSelect, topicHeading} from './topics.js';
import {heldColumn, heldNote} from './transactions.js';

const pathOf = (kind, {topic, name}) => `topics/${topic}/${kind}/${name}`;

// The API's lag counts every unfinished job. But a queue is not behind with a job that its producer has scheduled for later.
const scheduledOf = ({jobs}) => jobs?.scheduled ?? 0;
const lagOf = (consumer) => Math.max(consumer.lag - scheduledOf(consumer), 0);
const ageOf = (consumer) => lagOf(consumer) && consumer.lag_ms ? duration(consumer.lag_ms) : '–';

export const lagTiles = (path, consumer) => [
  ['Lag', [number(lagOf(consumer)), scheduledOf(consumer) > 0 && h('span.why', `Not counting ${number(scheduledOf(consumer))} scheduled`)]],
  ['Trend', chart(observe(path, lagOf(consumer)))],
  ['Age of the oldest', ageOf(consumer)],
];

const badgesOf = (c) => [c.paused && badge('paused', 'warn'), c.owned && badge('exclusive'), c.cron && badge('periodic'), c.rate_limit && badge('rate limit'),
  c.partitions && badge(count(c.partitions, 'partition'))]
  .filter(Boolean).map((each) => [' ', each]);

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

// consumerList shows a page of the cursors or queues at view.path. Each has one row with its sums, unless the query asks for partitions.
const consumerList = (kind, view) => live(view.signal, async () => {
  const {topic, query: {q, after, partitions}} = view, {title, purpose, columns} = kinds[kind];
  const {[kind]: rows, more} = await get(view.path, {contains: q, after, n: pageSize, sum_partitions: !partitions}, view.signal);
  const keyOf = (row) => row.topic === topic ? row.name : `${row.topic}/${row.name}`;
  if (rows.length === 0) return [q || after ? state(`No ${kind} match`) : state(`No ${kind}`, purpose), pager(view, false)];
  const otherView = partitions
    ? link('Show sums', view.path, {q})
    : rows.some((row) => row.partitions) && link('Show each partition', view.path, {q, partitions: 1});
  return [table(`${title}s`, rows, keyOf, [
    [title, (c) => [link(c.name, pathOf(kind, c)), badgesOf(c)], 'title'],
    rows.some((row) => row.topic !== topic) && ['Topic', (c) => link(c.topic, `topics/${c.topic}`), 'wrap'],
    ['Lag', (c) => number(lagOf(c)), 'number steady'],
    heldColumn(rows, (c) => c.topic),
    ['Trend', (c) => sparkline(observe(pathOf(kind, c), lagOf(c)))],
    ['Oldest', ageOf, 'number steady'],
    ...columns,
  ]), otherView && h('p.note', otherView), pager(view, more && keyOf(rows.at(-1)))];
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

// describeConsumer returns the cursor or queue of a view. Under a bare name, the API counts the partitions that have it.
// That becomes presentIn, and partitions is the topic's count.
export async function describeConsumer({topic, path, signal}) {
  const consumer = await get(path, {}, signal);
  if (!consumer.partitions) return consumer;
  return {...consumer, presentIn: consumer.partitions, partitions: (await describeTopic(topic, signal)).partitions};
}

export const scopeOf = ({topic}, {partitions}) => partitions && `This applies in all ${partitions} partitions of ${topic}.`;

// partitionSwitch leads from a consumer of all partitions to that of one, and back.
export function partitionSwitch({topic, path}, {partitions}) {
  if (topic === baseOf(topic)) return partitionSelect({name: topic, partitions}, path);
  return link('All partitions', path.replace(/^topics\/[^/]+/, `topics/${baseOf(topic)}`));
}

// askToRewindAll is askToRewind for all partitions, where no offset can stand for the point.
export function askToRewindAll({topic, name, path}, {partitions, presentIn}, ...text) {
  if (presentIn < partitions) text.push(`So far, ${name} exists in only ${count(presentIn, 'partition')}. This may create it in the others.`);
  const confirm = ({point}) => {
    if (offsetIn(point) !== null) throw new Error(`Each partition of ${topic} has its own offsets. Give a time, or choose a partition first.`);
    ask({
      title: `Move ${name} to ${point} in all ${partitions} partitions?`, text, action: 'Rewind',
      async send() {
        await call('POST', `${path}/rewind`, {to: point});
        return `Moved ${name} to ${point}.`;
      },
    });
  };
  const hint = 'earliest, latest, or when a record was appended: 2024-03-01 09:00 UTC, or an age like 2h.';
  ask({title: `Rewind ${name}`, fields: field('Continue at', 'point', {required: true, hint}), action: 'Next', kind: 'primary', send: confirm});
}

// askToRewind asks for a point, then shows what explain says about it, and sends exactly the offset that it has shown.
export function askToRewind({topic, name, path}, explain, find = locate) {
  const confirm = async ({point}) => {
    const [to, consumer] = await Promise.all([find(topic, point), get(path)]);
    ask({
      title: `Move ${name} to offset ${to.offset}?`, text: explain(to, consumer), action: 'Rewind',
      async send() {
        await call('POST', `${path}/rewind`, {to: to.offset});
        return `Moved ${name} to offset ${to.offset}.`;
      },
    });
  };
  ask({title: `Rewind ${name}`, fields: pointField('Continue at'), action: 'Next', kind: 'primary', send: confirm});
}

export function askToDelete({topic, name, path}, noun, ...text) {
  ask({
    title: `Delete the ${noun} ${name} of ${topic}?`, text, action: `Delete ${noun}`,
    async send() {
      await call('DELETE', path);
      go(`topics/${topic}/consumers`);
      return `Deleted ${name}.`;
    },
  });
}

const explainRewind = ({offset, gaps}, {next_offset: next, topic}) => [
  `The cursor is at offset ${next} of ${topic}.`,
  offset > next
    ? `Its readers will skip ${count(recordsBetween({gaps}, next, offset), 'record')}.`
    : `Its readers will get ${count(recordsBetween({gaps}, offset, next), 'record')} again.`,
];

export function cursorView(view) {
  const {topic, name, path, signal} = view;
  return [heading(name, [link('Cursors', 'cursors'), link(topic, `topics/${topic}`)]), live(signal, async () => {
    const cursor = await describeConsumer(view), next = cursor.next_offset;
    const {partitions} = cursor, progress = partitions ? `Its progress in all ${partitions} partitions` : `Its progress, offset ${next},`;
    const rewind = () => partitions
      ? askToRewindAll(view, cursor, 'Its readers will skip the unread records before that point, and get all later ones, even if they have read them.')
      : askToRewind(view, explainRewind);
    const n = Math.min(cursor.lag, 5); // a list of more would wait for the held records
    const unread = !partitions && n > 0 && await list(`topics/${topic}/records`, {from: next, n, preview}, signal).catch(() => null); // optional
    return [
      tiles([...lagTiles(path, cursor), !partitions && ['Next offset', link(next, `topics/${topic}`, {order: 'oldest', from: next})]]),
      await heldNote(cursor, topic, signal),
      cursor.owned && h('p.note', 'An exclusive reader owns this cursor.'),
      h('div.row',
        partitionSwitch(view, cursor),
        button('Rewind…', rewind),
        danger('Delete…', () => askToDelete(view, 'cursor', `${progress} is lost. The records stay.`, 'A reader that still uses the cursor creates it again, and may read all records again.'))),
      unread?.records?.length > 0 && [h('h2', 'Next records'), recordTable(topic, unread.records)],
    ];
  })];
}
