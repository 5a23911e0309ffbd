// Rates and charts, from the values that this tab has seen. The cluster keeps no history of them.

import {h} from './dom.js';
import {duration, number} from './format.js';

const windowMs = 300_000;
const allSeries = new Map(); // the least recently used comes first

// observe adds a value to a series, and returns its recent points.
export function observe(name, value) {
  const time = performance.now();
  const points = [...(allSeries.get(name) ?? []).filter((point) => point.time > time - windowMs), {time, value}];
  allSeries.delete(name);
  allSeries.set(name, points);
  if (allSeries.size > 500) allSeries.delete(allSeries.keys().next().value);
  return points;
}

// rate returns the growth per second over the last few points, or null if it is too early to tell.
export function rate(points) {
  const last = points.at(-1), first = points.at(-6) ?? points[0], ms = last.time - first.time;
  return ms < 1000 ? null : 1000 * (last.value - first.value) / ms;
}

const peak = (points) => Math.max(...points.map(({value}) => value));
const span = (points) => points.at(-1).time - points[0].time;

export function sparkline(points) {
  const top = Math.max(1.2 * peak(points), 10), y = ({value}) => (97 - 90 * value / top).toFixed(1);
  const line = [`0,${y(points[0])}`, ...points.map((point) => `${(100 - 100 * (points.at(-1).time - point.time) / (span(points) || 1)).toFixed(1)},${y(point)}`)].join(' ');
  const label = `Lag went from ${number(points[0].value)} to ${number(points.at(-1).value)}`;
  return h('svg.spark', {viewBox: '0 0 100 100', preserveAspectRatio: 'none', role: 'img', 'aria-label': label},
    h('polygon', {points: `0,100 ${line} 100,100`}), h('polyline', {points: line}));
}

export function chart(points) {
  const change = rate(points.slice(-3)); // a chart that starts at 0 hides how a large lag moves
  const trend = change ? `${change > 0 ? 'Rising' : 'Falling'} by ${number(Math.abs(change))}/s. ` : '';
  return [sparkline(points), h('span.why', `${trend}Peak in ${duration(span(points))}: ${number(peak(points))}`)];
}
