// One queue, and the changes to all of it.

import {call} from './api.js';
import {deleteButton, describeConsumer, lagTiles, partitionSwitch, scopeOf} from './consumers.js';
import {h} from './dom.js';
import {count, exactDuration, number} from './format.js';
import {act, ask, field} from './forms.js';
import {jobList, jobSearch, states} from './jobs.js';
import {live} from './live.js';
import {askToPurge, askToRewind} from './losses.js';
import {partitionName} from './names.js';
import {button, danger, facts, heading, href, link, tabs, tiles} from './parts.js';
import {fullTime} from './record.js';
import {heldNote} from './transactions.js';

export function queueView(view) {
  const {topic, name, path, query, signal} = view;
  const load = async () => {
    const queue = await describeConsumer(view), {paused, paused_partitions: somePaused, jobs} = queue;
    const setPaused = (isPaused) => act(async () => {
      await call('PATCH', path, {paused: isPaused});
      return isPaused ? `Paused ${name}.` : `Resumed ${name}.`;
    });
    return [
      tiles([...lagTiles(path, queue), ['Idle workers', number(queue.waiting)]]),
      await heldNote(queue, view.topic, view.signal),
      paceOf(queue),
      h('div.row',
        partitionSwitch(view, queue),
        !paused && button('Pause', setPaused(true)),
        (paused || somePaused) && button('Resume', setPaused(false), {class: 'primary'}),
        button('Settings…', () => askForSettings(view, queue)),
        button('Redrive all dead…', () => askToRedrive(view, queue), {disabled: !jobs?.dead}),
        button('Rewind…', () => askToRewind(view, 'queue')),
        danger('Purge…', act(() => askToPurge(view))),
        deleteButton(view, 'queue', scopeOf(view, queue),
          `It forgets its settings, ${count(queue.lag + (queue.held ?? 0), 'unfinished job')} and ${count(jobs?.dead ?? 0, 'dead job')}. Records and dead letters stay.`,
          'Its workers fail until someone creates the queue again.')),
      paused && h('p.state.warn', 'The queue is paused. It delivers no jobs, and still accepts acks.'),
      somePaused && h('p.state.warn', 'The queue is paused only in ',
        somePaused.map((n, i) => [i > 0 && ', ', link(partitionName(topic, n), `topics/${partitionName(topic, n)}/queues/${name}`)]), '. Its other partitions deliver jobs.'),
      queue.skipped > 0 && h('p.note', `Retention has deleted ${count(queue.skipped, 'job')} before they were finished.`),
      tabs('Jobs by state', query.state ?? 'all', [
        ['all', 'All', href(path, {key: query.key})],
        ...Object.entries(states).filter(([state]) => state in (jobs ?? {})).map(([state, {title}]) => [
          state, [title, ' ', !query.key && h('span.count', {class: state === 'dead' && jobs.dead > 0 && 'error'}, number(jobs[state]))],
          href(path, {state, key: query.key}),
        ]),
      ]),
    ];
  };
  return [heading(name, [link('Queues', 'queues'), link(topic, `topics/${topic}`)]), h('div.stack.regions', live(signal, load), jobSearch(view), jobList(view))];
}

const paceOf = ({
  rate_limit: limit, rate_period_ms: period, rate_burst: burst, cron, cron_zone: zone, skip_overlap: skipsOverlap, next_tick: next, paused,
}) => Boolean(limit || cron) && facts([
  limit && ['Rate limit', `${count(limit, 'job')} in ${exactDuration(period || 1000)}${burst ? `, in bursts of up to ${number(burst)}` : ''}`],
  cron && ['Schedule', [h('span.data', cron), ' ', h('span.note', zone || 'UTC', skipsOverlap && ', without overlap')]],
  cron && ['Next job', next && !paused ? fullTime(next, zone || undefined) : `None${paused ? ' while the queue is paused' : ''}`],
]);

function askToRedrive(view, queue) {
  const {name, path} = view, {dead} = queue.jobs;
  ask({
    title: `Redrive all dead jobs of ${name}?`, text: [scopeOf(view, queue), `${count(dead, 'job')} will run again, with all attempts.`], action: 'Redrive all', kind: 'primary',
    send: async () => `Redrove ${count((await call('POST', `${path}/redrive`, {all_dead: true})).count, 'job')}.`,
  });
}

function askForSettings(view, queue) {
  const {name, path} = view;
  ask({
    title: `Settings of ${name}`, text: [scopeOf(view, queue)], action: 'Save', kind: 'primary',
    fields: h('div.columns',
      field('Lease', 'lease', {value: exactDuration(queue.lease_ms), required: true, hint: 'A worker’s time for a job.'}),
      field('Attempts', 'max_attempts', {value: queue.max_attempts, required: true, hint: 'After these, a job is dead.'}),
      field('Backoff', 'backoff', {value: exactDuration(queue.backoff_ms), hint: 'Doubles with each failure. With 0, retries wait 4s, 40s, 400s and 1h.'}),
      field('Longest backoff', 'max_backoff', {value: exactDuration(queue.max_backoff_ms), hint: 'By default 1h.'}),
      field('Jobs in flight', 'max_in_flight', {value: queue.max_in_flight, required: true, hint: 'The most leases at a time.'}),
      field('In order by key', 'by_key', {type: 'checkbox', checked: queue.by_key, hint: 'A job waits for earlier ones with its key.'}),
      field('Rate limit', 'rate_limit', {value: queue.rate_limit || '', hint: 'Jobs in each period. Empty: no limit.'}),
      field('Rate period', 'rate_period', {value: exactDuration(queue.rate_period_ms), hint: 'By default 1s.'}),
      field('Burst', 'rate_burst', {value: queue.rate_burst || '', hint: 'Jobs that an idle queue saves up. By default those of 1s.'}),
      field('Unique jobs', 'unique', {type: 'checkbox', checked: queue.unique, hint: 'A key is free again once its job has ended.'}),
      field('Schedule', 'cron', {value: queue.cron, hint: 'Like 30 2 * * * or @every 10s. Adds a job at those times.'}),
      field('Time zone', 'cron_zone', {value: queue.cron_zone, hint: 'Of the schedule, like Europe/Berlin. By default UTC.'}),
      field('Skip overlap', 'skip_overlap', {type: 'checkbox', checked: queue.skip_overlap, hint: 'At most one tick waits behind a running one.'})),
    async send(values, changes) {
      // An empty text resets these two. withQuery would drop it, so the settings go in the body.
      for (const text of ['cron', 'cron_zone']) {
        if (text in changes) changes[text] = values[text];
      }
      await call('PATCH', path, {}, {body: JSON.stringify(changes), headers: {'Content-Type': 'application/json'}});
      return `Saved the settings of ${name}.`;
    },
  });
}
