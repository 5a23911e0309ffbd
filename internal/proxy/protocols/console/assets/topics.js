// The list of topics, and the top of a topic's views.

import {describeTopic, get, listRecords} from './api.js';
import {h, patch} from './dom.js';
import {count, date, exactDuration, number, relative, size} from './format.js';
import {searchBox} from './forms.js';
import {live, poll, refreshMs, state} from './live.js';
import {baseOf, isName, isSum, partitionName, partitionNames} from './names.js';
import {badge, go, heading, href, link, pageSize, pager, table, tabs} from './parts.js';
import {observe, rate} from './series.js';
import {waitingNote} from './transactions.js';

// recordsOf is an upper bound in a topic with keys, where compaction leaves holes.
export const recordsOf = (topic) => topic.next_offset - topic.lowest_offset - (topic.gap_offsets ?? 0);

function rateOf(topic) {
  // A gap begins a new series, or it would count as a burst of records.
  const perSecond = rate(observe(`topic ${topic.id} ${topic.name} ${topic.gap_offsets ?? 0}`, topic.next_offset));
  return perSecond === null ? '…' : `${number(perSecond)}/s`;
}

function retentionOf({retain_seconds: seconds, retain_bytes: bytes, keys, append_only: isAppendOnly}) {
  return [seconds && exactDuration(1000 * seconds), bytes && size(bytes)].filter(Boolean).join(', ') || (keys || isAppendOnly ? 'forever' : 'default');
}

export const consumersOf = ({cursors, queues}) => [cursors && count(cursors, 'cursor'), queues && count(queues, 'queue')].filter(Boolean).join(', ');

const keysOf = ({keys, indexing}) => keys && badge(`keys: ${keys}${indexing ? ', indexing' : ''}`);

const appendOnlyOf = ({append_only: isAppendOnly, append_only_from: from}) => isAppendOnly && badge(`append-only${from ? ` from offset ${from}` : ''}`, 'good');

const compressionOf = ({compression}) => compression && badge(compression);

const partitionsOf = ({partitions}) => partitions && badge(count(partitions, 'partition'));

// partitionSelect leads to the same tab of another partition. It keeps a search, and drops offsets, which belong to this one.
export function partitionSelect({name, partitions}, path) {
  const onchange = ({target}) => {
    const {text, key, header, follow} = Object.fromEntries(new URLSearchParams(location.hash.split('?')[1]));
    go(path.replace(/^topics\/[^/]+/, `topics/${target.value}`), {text, key, header, follow});
  };
  const option = (value, text) => h('option', {value, selected: value === name}, text);
  return partitions && h('select', {id: 'partition', 'aria-label': 'Partition', onchange},
    option(baseOf(name), `All ${partitions} partitions`), partitionNames(name, partitions).map((each, i) => option(each, `Partition ${i}`)));
}

function offsetsOf(t) {
  if (isSum(t)) return (t.keys === 'newest' ? 'Up to ' : '') + count(recordsOf(t), 'record');
  return recordsOf(t) ? `Offsets ${t.lowest_offset} to ${t.next_offset - 1}` : `Next offset ${t.next_offset}`;
}

// openOnEnter opens the topic of exactly that name. That works without a leader, which the list needs.
function openOnEnter({key, target}) {
  const name = target.value.trim();
  const open = () => go(`topics/${name}`);
  if (key === 'Enter' && isName(name)) listRecords(name, {from: 'latest'}).then(open, () => {}); // the list shows that nothing matches
}

const usageColumns = [
  ['Records', (t) => (t.keys === 'newest' && recordsOf(t) ? '≤ ' : '') + number(recordsOf(t)), 'number'],
  ['Size', (t) => size(t.bytes), 'number'],
  ['Rate', rateOf, 'number steady'],
  ['Last write', (t) => t.last_write ? h('span', {title: date(t.last_write)}, relative(t.last_write)) : 'never', 'steady'],
];

export function topicsView(view) {
  const load = async () => {
    const {q, after} = view.query;
    const {topics, more} = await get('topics', {contains: q, after, n: pageSize}, view.signal);
    if (topics.length === 0) {
      return [q || after ? state('No topic matches') : state('No topics', 'There are none, or you have no permission on any.'), pager(view, false)];
    }
    return [table('Topics', topics, (t) => t.name, [
      ['Topic', (t) => [link(t.name, `topics/${t.name}`), ' ', keysOf(t), ' ', appendOnlyOf(t), partitionsOf(t)], 'title'],
      ...usageColumns,
      ['Retention', retentionOf],
      ['Consumers', (t) => consumersOf(t) && link(consumersOf(t), `topics/${t.name}/consumers`)],
    ]), pager(view, more && topics.at(-1).name)];
  };
  return [
    heading('Topics', [], searchBox(view, 'Search topics', {onkeydown: openOnEnter}), h('a.button.primary', {href: href('new-topic')}, 'Create topic')),
    live(view.signal, load),
  ];
}

export function partitionsView(view) {
  const base = baseOf(view.topic), prefix = partitionName(base, 0).replace(/:.*/, ':');
  const load = async () => {
    const {topics, more} = await get('topics', {prefix, after: view.query.after, n: 2 * pageSize}, view.signal);
    const rows = topics.filter(({name}) => baseOf(name) === base); // the prefix also finds dead letters
    return [table('Partitions', topics.length > 0 ? rows : [await describeTopic(base, view.signal)], (t) => t.name, [
      ['Partition', (t) => link(t.name, `topics/${t.name}`), 'title'],
      ['Lowest offset', (t) => t.lowest_offset, 'number'],
      ['Next offset', (t) => t.next_offset, 'number'],
      ...usageColumns,
    ]), pager(view, more && topics.at(-1).name)];
  };
  return [topicHeading(view, 'partitions'), live(view.signal, load)];
}

export function topicHeading({topic, path: viewPath, signal}, tab) {
  const path = `topics/${topic}`;
  const tabsOf = ({partitions}) => tabs('Topic', tab, [
    ['records', 'Records', href(path)],
    ['consumers', 'Consumers', href(`${path}/consumers`)],
    ['produce', 'Produce', href(`${path}/produce`)],
    ['settings', 'Settings', href(`${path}/settings`)],
    partitions && ['partitions', 'By partition', href(`${path}/partitions`)], // last, since it arrives after the others
  ].filter(Boolean));
  const summary = h('p.summary'), choice = h('div'), bar = h('div', tabsOf({}));
  poll(signal, refreshMs, async () => {
    try {
      const t = await describeTopic(topic, signal);
      patch(bar, tabsOf(t));
      patch(choice, partitionSelect(t, viewPath));
      patch(summary, keysOf(t), appendOnlyOf(t), compressionOf(t), [offsetsOf(t), size(t.bytes), `Retention: ${retentionOf(t)}`, `Rate: ${rateOf(t)}`].map((text) => h('span', text)),
        waitingNote(t));
    } catch (error) {
      patch(summary); // the view below reports the error
      return error.status !== 403;
    }
  });
  return [h('div', heading(topic, [link('Topics', 'topics')], choice), summary), bar];
}
