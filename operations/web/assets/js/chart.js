// Small line charts: a picture, and the same in words; and what they are drawn of.

import { get, path, query } from './api.js';
import { s } from './dom.js';

const W = 300;
const HISTORY_WAIT_MS = 250;

export function line(points, { label, format, height = 34, large = false }) {
  const values = points.map(([, value]) => value);
  const top = Math.max(...values, 0) || 1;
  const first = points.length ? points[0][0] : 0;
  const last = points.length ? points[points.length - 1][0] : 1;
  const x = (t) => (last === first ? W : ((t - first) / (last - first)) * W);
  const y = (v) => height - 2 - (v / top) * (height - 6);
  const path = points.map(([t, v], at) => `${at ? 'L' : 'M'}${x(t).toFixed(1)} ${y(v).toFixed(1)}`).join('');
  const now = values.length ? values[values.length - 1] : 0;
  const words = values.length
    ? `${label}: now ${format(now)}, highest ${format(Math.max(...values))}, over ${Math.max(1, Math.round((last - first) / 60))} min`
    : `${label}: no data yet`;
  return s('svg', { class: large ? 'chart large' : 'chart', viewBox: `0 0 ${W} ${height}`, preserveAspectRatio: 'none', role: 'img', 'aria-label': words },
    s('line', { class: 'base', x1: 0, x2: W, y1: height - 1, y2: height - 1 }),
    points.length > 1 ? s('path', { class: 'area', d: `${path}L${W} ${height}L0 ${height}Z` }) : null,
    points.length > 1 ? s('path', { class: 'stroke', d: path }) : null);
}

// Returns a loader of the metrics of the last `seconds`. After its first call, it requests only new points.
// Points from before the node started come from the recorded history, which may be empty or arrive late.
export function past(names, seconds) {
  let known = [];
  let recorded = [];
  let loading;
  return async (signal) => {
    loading ??= get(path('series', 'history') + query({ seconds }), signal).then(({ series }) => { recorded = series; }, () => {});
    const last = Math.max(0, ...known.map(({ points }) => points.at(-1)?.[0] ?? 0));
    const [more] = await Promise.all([
      get(path('series') + query({ names: names.join(','), since: last || -seconds }), signal),
      Promise.race([loading, new Promise((resolve) => { setTimeout(resolve, HISTORY_WAIT_MS); })]),
    ]);
    known = more.series.map((one, at) => {
      const before = known[at]?.points ?? [];
      const seen = before.at(-1)?.[0] ?? 0;
      const live = [...before, ...one.points.filter(([time]) => time > seen)];
      const earlier = recorded.find(({ name }) => name === one.name)?.points ?? [];
      const points = [...earlier.filter(([time]) => time < (live[0]?.[0] ?? Infinity)), ...live];
      const end = points.at(-1)?.[0] ?? 0;
      return { ...one, points: points.filter(([time]) => time > end - seconds) };
    });
    return { ...more, series: known };
  };
}
