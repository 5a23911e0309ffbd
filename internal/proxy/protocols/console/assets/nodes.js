// @ts-check
// The cluster's nodes, and the line about health.

import {get} from './api.js';
import {h} from './dom.js';
import {count, number, size} from './format.js';
import {live, state} from './live.js';
import {facts, heading, table} from './parts.js';

/**
 * @typedef {{ok: boolean, why: string}} Access
 * @typedef {{name: string, state: string, ok: boolean, leader?: boolean, voter?: boolean,
 *   version?: string, disk_free_bytes?: number, lag_records?: number}} Member
 * @typedef {{write: Access, read: Access, nodes?: Member[]}} Health
 * @typedef {[tone: 'good' | 'warn' | 'bad', text: string]} Verdict
 */

/** @type {(health: Health) => Verdict} */
function describeAccess({write, read}) {
  if (write.ok && read.ok) return ['good', 'Can write and read'];
  if (read.ok) return ['warn', `Can read, but not write: ${write.why}`];
  return write.ok ? ['warn', `Can write, but not read: ${read.why}`] : ['bad', `Cannot write or read: ${write.why}`];
}

/**
 * describeHealth returns a tone and a text. The tone is good only while every node is.
 * @type {(health: Health) => Verdict}
 */
export function describeHealth(health) {
  const [tone, access] = describeAccess(health);
  const faults = (health.nodes ?? []).filter((node) => !node.ok).map((node) => `${node.name}: ${node.state}`);
  if (faults.length === 0) return [tone, access];
  const summary = faults.length > 2 ? `${faults.length} of ${health.nodes?.length} nodes have a fault` : faults.join(' · ');
  return [tone === 'bad' ? 'bad' : 'warn', `${summary} · ${access}`];
}

/** @param {Member} node */
function roleOf({leader, voter}) {
  if (leader) return 'leader';
  return voter ? 'voter' : 'non-voter';
}

/** @param {Member[]} nodes */
function majorityOf(nodes) {
  const voters = nodes.filter((node) => node.voter);
  const healthy = voters.filter((node) => node.ok);
  return `${healthy.length} of ${count(voters.length, 'voter')} healthy. Writes need ${Math.floor(voters.length / 2) + 1}.`;
}

/** @param {Member} node */
const nameOf = (node) => node.name;

/** @type {[title: string, cell: (node: Member) => Element | string, style?: string][]} */
const columns = [
  ['Node', (node) => h('b', node.name), 'title'],
  ['Role', roleOf],
  ['State', (node) => h('span', {class: node.ok ? 'good' : 'bad'}, node.state), 'wrap'],
  ['Version', (node) => node.version ?? '–', 'wrap'],
  ['Free space', ({disk_free_bytes: free}) => free === undefined ? '–' : size(free), 'number steady'],
  ['Lag', ({lag_records: lag}) => lag === undefined ? '–' : number(lag), 'number steady'],
];

/** @param {{signal: AbortSignal}} view */
export const nodesView = ({signal}) => [heading('Nodes'), live(signal, async () => {
  /** @type {Health} */
  const {write, read, nodes} = await get('health', {}, signal);
  /** @param {Access} access */
  const access = ({ok, why}) => h('span', {class: !ok && 'error'}, `${ok ? 'Yes' : 'No'}: ${why}`);
  return [
    facts([['Can write', access(write)], ['Can read', access(read)], nodes && ['Majority', majorityOf(nodes)]]),
    nodes ? table('Nodes', nodes, nameOf, columns) : state('No node has responded yet'),
    h('p.note', 'This is what this proxy sees. Lag counts records, and is a moment old. A dead node stays in the list until it returns, or is removed from the cluster.'),
  ];
})];
