// The list of Kafka's groups, and one group.

import {get, offsetIn} from './api.js';
import {h} from './dom.js';
import {count, duration, number, visible} from './format.js';
import {ask, field, searchBox} from './forms.js';
import {live, state} from './live.js';
import {counted, post} from './losses.js';
import {partitionName} from './names.js';
import {badge, button, facts, heading, link, pageSize, pager, table, tiles} from './parts.js';
import {chart, observe, sparkline} from './series.js';
import {heldColumn, heldNote} from './transactions.js';

const stateOf = (group) => badge(group.state, group.state === 'Stable' ? 'good' : group.state !== 'Empty' && 'warn');

const groupTable = (groups, topic = '') => table('Groups', groups, (g) => g.name, [
  ['Group', (g) => link(visible(g.id.trim()) || g.name, `groups/${g.name}`), 'title'],
  ['State', stateOf],
  ['Type', (g) => g.type],
  ['Members', (g) => number(g.member_count), 'number'],
  ['Lag', (g) => number(g.lag), 'number steady'],
  heldColumn(groups, () => topic),
  ['Trend', (g) => sparkline(observe(`groups/${g.name}/${topic}`, g.lag))],
]);

export function groupsView(view) {
  const load = async () => {
    const {q, after} = view.query;
    const {groups, more} = await get('groups', {topic: view.topic, contains: q, after, n: pageSize}, view.signal);
    if (groups.length > 0) return [groupTable(groups, view.topic), pager(view, more && groups.at(-1).name)];
    const why = 'A group appears when a Kafka client joins it or commits. Seeing it needs the permission consume.group.';
    return [q || after ? state('No group matches') : state('No groups', why), pager(view, false)];
  };
  return [heading(view.topic ? `Kafka groups of ${view.topic}` : 'Kafka groups', [], searchBox(view, 'Search groups')), live(view.signal, load)];
}

// groupsOfTopic shows nothing for a topic that no Kafka client reads.
export const groupsOfTopic = ({topic, signal}) => live(signal, async () => {
  const {groups, more} = await get('groups', {topic, n: pageSize}, signal);
  return groups.length > 0 && [h('h2', 'Kafka groups'), groupTable(groups, topic), pager({path: `topics/${topic}/groups`, query: {}}, more && groups.at(-1).name)];
});

// ranges writes sorted numbers like 0–2, 7.
function ranges(numbers) {
  const firsts = numbers.filter((n, i) => numbers[i - 1] !== n - 1), lasts = numbers.filter((n, i) => numbers[i + 1] !== n + 1);
  return firsts.map((first, i) => first === lasts[i] ? first : `${first}–${lasts[i]}`).join(', ');
}

function assignmentOf({assignments, partition_count: total, opaque_assignment: isOpaque}) {
  if (total === 0) return h('span.note', isOpaque ? 'In the client’s own format' : 'None');
  const omitted = total - assignments.flatMap(({partitions}) => partitions).length;
  return [
    assignments.map(({topic, partitions}) => h('div', link(topic, `topics/${topic}`), ' ', ranges(partitions))),
    omitted > 0 && h('div.note', `and ${count(omitted, 'other partition')}`),
  ];
}

const memberId = (id) => h('span.data', visible(id));

const memberTable = (members) => table('Members', members, (m) => m.id, [
  ['Member', (m) => [memberId(m.id), m.instance_id && h('div.note', `static: ${visible(m.instance_id)}`)], 'wrap'],
  ['Client', (m) => visible(m.client_id), 'wrap'],
  ['Host', (m) => m.host],
  ['Assignment', assignmentOf, 'wrap'],
  ['Lag', (m) => number(m.lag), 'number steady'],
  heldColumn(members),
]);

const nameOf = ({topic, partition}) => partitionName(topic, partition);

const partitionTable = ({name, partitions}) => table('Partitions', partitions, nameOf, [
  ['Partition', (p) => link(nameOf(p), `topics/${nameOf(p)}`), 'title'],
  ['Committed', (p) => 'committed_offset' in p ? link(p.committed_offset, `topics/${nameOf(p)}/cursors/${name}`) : '–', 'number'],
  ['Next offset', (p) => p.next_offset, 'number'],
  ['Lag', (p) => number(p.lag), 'number steady'],
  heldColumn(partitions, nameOf),
  ['Oldest', (p) => p.lag_ms ? duration(p.lag_ms) : '–', 'number steady'],
  ['Member', (p) => p.member_id ? memberId(p.member_id) : '–', 'wrap'],
]);

// idOf undoes the escapes of a group's name, unless the id is not UTF-8.
function idOf(name) {
  try {
    return visible(decodeURIComponent(name.replaceAll(':', '%')));
  } catch {
    return name;
  }
}

// explainReset says what a reset changes for the consumers.
function explainReset(preview) {
  const {partitions, repeated, skipped} = preview, uncommitted = partitions.filter((p) => !('former_offset' in p)).length;
  return [
    `Its consumers will get ${counted(preview, repeated, 'record')} again, and skip ${counted(preview, skipped, 'record')}.`,
    uncommitted > 0 && `It has no committed offset yet in ${count(uncommitted, 'partition')}.`,
    partitions.length > pageSize && `These are the first ${pageSize} of ${number(partitions.length)} partitions.`,
  ];
}

const resetTable = (partitions) => table('New offsets', partitions.slice(0, pageSize), nameOf, [
  ['Partition', nameOf, 'title'],
  ['Old', (p) => p.former_offset ?? '–', 'number'],
  ['New', (p) => p.committed_offset, 'number'],
  ['Lag', (p) => number(p.lag), 'number'],
  partitions.some((p) => p.held) && ['Held', (p) => number(p.held ?? 0), 'number'],
]);

// askToReset asks for a point, shows a dry run, and moves the group to exactly those offsets.
function askToReset({name, path}) {
  const confirm = async ({topic, point}) => {
    topic ||= undefined;
    const preview = await post(`${path}/reset`, {topic, to: offsetIn(point) ?? point, dry_run: true}), {partitions} = preview;
    ask({
      title: `Move ${idOf(name)} to ${point}?`, text: explainReset(preview), fields: resetTable(partitions), action: 'Reset',
      async send() {
        await post(`${path}/reset`, {topic, to: Object.fromEntries(partitions.map((p) => [nameOf(p), p.committed_offset]))});
        return `Moved ${idOf(name)} to ${point}.`;
      },
    });
  };
  const fields = [
    field('Continue at', 'point', {required: true, hint: 'An offset, earliest, latest, or a record’s own time: 2024-03-01 09:00 UTC, or an age like 2h.'}),
    field('Only in', 'topic', {hint: 'A topic, or a partition like orders:1. Leave it empty for all topics of the group.'}),
  ];
  ask({title: `Reset ${idOf(name)}`, text: ['Stop the group’s members first.'], fields, action: 'Next', kind: 'primary', send: confirm});
}

export function groupView(view) {
  const {name, path, query, signal} = view;
  return [heading(idOf(name), [link('Groups', 'groups')], button('Reset…', () => askToReset(view))), live(signal, async () => {
    const group = await get(path, {after: query.after, n: pageSize}, signal), {members, partitions} = group;
    const held = partitions.find((p) => p.held);
    return [
      tiles([['Lag', number(group.lag)], ['Trend', chart(observe(`${path}/`, group.lag))], ['Members', number(group.member_count)]]),
      await heldNote(group, held && nameOf(held), signal),
      facts([
        group.id !== name && ['Cursor name', h('span.data', name)],
        ['State', [stateOf(group), ` in generation ${group.generation}`]],
        ['Type', [group.type, group.assignor && `, with the assignor ${visible(group.assignor)}`]],
      ]),
      h('h2', 'Members'),
      members.length > 0 ? memberTable(members) : state('No members', 'No client of this group is running.'),
      partitions.length > 0 && [h('h2', 'Partitions'), partitionTable(group)],
      pager(view, group.more && nameOf(partitions.at(-1))),
    ];
  })];
}
