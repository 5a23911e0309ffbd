// The dialogs of a trim, a purge and a rewind. The leader counts what they would do, and they send exactly the offsets that it has counted.

import {call, get, offsetIn} from './api.js';
import {count} from './format.js';
import {ask, pointField} from './forms.js';

// counted writes a count of a preview.
export const counted = ({at_most: isBound}, n, noun) => (isBound && n > 0 ? 'up to ' : '') + count(n ?? 0, noun);

// post sends its parameters in the body, since the offsets of all partitions may not fit a URL.
export const post = (path, params) => call('POST', path, {}, {body: JSON.stringify(params), headers: {'Content-Type': 'application/json'}});

// previewOf adds the topic's id to a preview, and where, which names the point for people.
async function previewOf(topic, kind, name, point) {
  const {id, preview} = await get(`topics/${topic}/locate`, {for: kind, name, at: offsetIn(point) ?? point});
  const {offsets} = preview;
  return {...preview, id, where: offsets.length === 1 ? `offset ${offsets[0]}` : `${point} in all ${offsets.length} partitions`};
}

export async function askToTrim(topic, point) {
  const p = await previewOf(topic, 'trim', undefined, point);
  if (p.lost + p.pinned_jobs + p.dead_jobs === 0) throw new Error('The topic has no records before that point.');
  const behind = [...(p.cursors ?? []).map((name) => `cursor ${name}`), ...(p.queues ?? []).map((name) => `queue ${name}`)];
  ask({
    title: `Trim ${topic}?`, action: `Delete ${counted(p, p.lost, 'record')}`,
    text: [
      `This permanently deletes the records before ${p.where}.`,
      p.pinned_jobs > 0 && `It also deletes ${counted(p, p.pinned_jobs, 'pinned job')}.`,
      behind.length > 0 && `Not finished with them: ${behind.slice(0, 10).join(', ')}${behind.length > 10 ? ' and others' : ''}.`,
      p.dead_jobs > 0 && `The queues forget ${counted(p, p.dead_jobs, 'dead job')}. Dead letters stay.`,
    ],
    async send() {
      await post(`topics/${topic}/trim`, {to: p.offsets, topic_id: p.id});
      return `Trimmed ${topic} to ${p.where}.`;
    },
  });
}

const explainRewind = {
  cursor: (p) => [`Its readers will get ${counted(p, p.repeated, 'record')} again, and skip ${counted(p, p.lost, 'record')}.`],
  queue: (p) => [
    `Workers will run ${counted(p, p.repeated, 'finished job')} again.`,
    p.lost > 0 && `The queue drops ${counted(p, p.lost, 'unfinished job')} before that point.`,
    p.pinned_jobs > 0 && `It keeps ${counted(p, p.pinned_jobs, 'pinned job')}.`,
    `It forgets all attempts, all leases and ${counted(p, p.dead_jobs, 'dead job')}.`,
  ],
};

// askToRewind asks for a point, and then shows what a rewind to it does. noun is cursor or queue.
export function askToRewind({topic, name, path}, noun) {
  const confirm = async ({point}) => {
    const p = await previewOf(topic, `${noun}_rewind`, name, point);
    ask({
      title: `Move ${name} to ${p.where}?`, text: explainRewind[noun](p), action: 'Rewind',
      async send() {
        await post(`${path}/rewind`, {to: p.offsets});
        return `Moved ${name} to ${p.where}.`;
      },
    });
  };
  ask({title: `Rewind ${name}`, fields: pointField('Continue at'), action: 'Next', kind: 'primary', send: confirm});
}

export async function askToPurge({topic, name, path}) {
  const p = await previewOf(topic, 'purge', name, 'latest'), {offsets} = p;
  ask({
    title: `Purge the queue ${name}?`, action: `Purge ${counted(p, p.lost, 'job')}`,
    text: [
      offsets.length > 1 && `This applies in all ${offsets.length} partitions of ${topic}.`,
      'This cancels all unfinished jobs, also scheduled and leased ones. They will not run.',
      'Dead jobs, jobs that arrive from now on, and the records stay.',
    ],
    send: async () => `Cancelled ${count((await post(`${path}/purge`, {to: offsets})).count, 'job')}.`,
  });
}
