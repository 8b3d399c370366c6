// The Overview page: health first, then people, disks, backups and apps, and then the load. It names no files.

import { get, getLimited, path } from '../api.js';
import { line, past } from '../chart.js';
import { h, icon, put } from '../dom.js';
import { bucketUrl } from '../facts.js';
import { bytes, clock, decimal, energy, many, rate, span, watts } from '../format.js';
import { healthBadge } from '../health.js';
import { summary } from '../summary.js';
import { capital, card, copyButton, empty, explain, failed, figure, withCode } from '../ui.js';

const REFRESH_MS = 2000;
const PATIENCE_MS = 250;
const METERS = 8;
const LARGEST_BUCKETS = 8;
const HOUR_S = 3600;
// How often all nodes are asked what they measure: their meters are, about as often.
const NODES_MS = 10000;

const MOVING = [
  { name: 'requests', label: 'Requests', now: (rates) => rates.requests_per_s, format: (n) => `${decimal(n)}/s`, source: 'Recent request rate of this node, across all protocols (stead_requests in /metrics).' },
  { name: 'bytes_in', label: 'Inbound', now: (rates) => rates.bytes_in_per_s, format: rate, source: 'Request body bytes received per second, across all protocols.' },
  { name: 'bytes_out', label: 'Outbound', now: (rates) => rates.bytes_out_per_s, format: rate, source: 'Response body bytes sent per second, across all protocols.' },
];

// Words of the API in those of people, and how much they matter.
const LOADS = { fine: ['OK', ''], near: ['Near limit', 'warn'], above: ['Above limit', 'bad'], over: ['Overloaded', 'bad'] };
const SUPPLIES = { mains: ['On mains', ''], battery: ['On battery', 'warn'], battery_low: ['Battery low', 'bad'], switches_off: ['Shutting down', 'bad'], unknown: ['Unknown', 'warn'] };

function tile(label, value, source, more) {
  return h('div', { class: 'tile' }, h('div', { class: 'label' }, label), h('div', { class: 'big' }, figure(value, source)), more);
}

function disks({ buckets, truncated, space: { total, free } }) {
  const stored = buckets.reduce((sum, bucket) => sum + bucket.bytes, 0);
  const files = buckets.reduce((sum, bucket) => sum + bucket.objects, 0);
  return [
    h('div', { class: 'big' }, figure(`${bytes(free)} free`, 'Free space for data on this node.')),
    h('progress', { max: total || 1, value: total - free, 'aria-label': 'Used disk space' }),
    h('p', { class: 'quiet' }, `${bytes(total - free)} of ${bytes(total)} used. `,
      figure(`${many(files, 'item')} with ${bytes(stored)}`, 'Current objects in all buckets, before deduplication.'),
      truncated ? ` in the first ${many(buckets.length, 'bucket')}.` : '.'),
  ];
}

// What may be lost, where there is more than one node.
async function spare(signal) {
  const cluster = await get(path('cluster'), signal).catch(() => null);
  if (!cluster || cluster.nodes.length < 2) return null;
  const up = cluster.nodes.filter((node) => node.state === 'up').length;
  return h('p', { class: 'row tight' }, h('a', { href: '/cluster' }, `${up} of ${many(cluster.nodes.length, 'node')} online`), '; ',
    figure(many(cluster.can_lose, 'node'), 'The number of nodes that can currently fail without data loss or downtime.'), ` can fail: ${cluster.because}`);
}

/**
 * @param {{health?: 'healthy' | 'degraded' | 'critical', warnings: {what: string, next: string, code: string, critical: boolean}[]}} view
 * @returns {HTMLElement[]}
 */
function warnings({ health, warnings: list }) {
  if (!health) return [h('p', { class: 'quiet' }, 'You may not view health checks.')];
  const status = h('p', { class: 'row tight' }, healthBadge(health), h('a', { href: '/health' }, 'View health checks'));
  return [status, ...list.map((one) => h('div', { class: one.critical ? 'note bad-note' : 'note' }, icon(one.critical ? 'bad' : 'warn'), h('div', { class: 'grow' },
    h('p', {}, h('strong', {}, one.what)), h('p', {}, withCode(capital(one.next ?? '')))), explain(one.code)))];
}

function space(view) {
  if (!view.buckets.length) {
    const s3 = view.node.endpoints?.s3 ?? location.origin;
    const command = `aws --endpoint-url ${s3} s3 mb s3://photos`;
    return empty('buckets', 'No buckets yet',
      h('p', {}, 'Create one under ', h('a', { href: '/buckets' }, 'Buckets'), ', or with any S3 client:'),
      h('div', { class: 'row tight' }, h('pre', { class: 'grow', tabindex: '0' }, command), copyButton(command, 'command')));
  }
  const sorted = [...view.buckets].sort((a, b) => b.bytes + (b.version_bytes ?? 0) - a.bytes - (a.version_bytes ?? 0)).slice(0, LARGEST_BUCKETS);
  const largest = Math.max(1, ...sorted.map((bucket) => bucket.bytes + (bucket.version_bytes ?? 0)));
  return h('ul', { class: 'bars' }, sorted.map((bucket) => {
    const older = bucket.version_bytes ?? 0;
    const now = h('i', {});
    const then = h('i', { class: 'second' });
    now.style.width = `${(bucket.bytes / largest) * 100}%`;
    then.style.width = `${(older / largest) * 100}%`;
    return h('li', {},
      h('div', { class: 'row' }, h('a', { href: bucketUrl(bucket.name) }, bucket.name),
        h('span', { class: 'end quiet' }, figure(`${bytes(bucket.bytes)} in ${many(bucket.objects, 'object')}`, 'Current objects in this bucket.'),
          older ? [' + ', figure(`${bytes(older)} noncurrent`, 'Earlier versions of objects in this bucket.')] : null)),
      h('div', { class: 'bar split', 'aria-hidden': 'true' }, now, then));
  }));
}

/** @param {{buckets: unknown[], truncated: boolean}} view */
function omittedBuckets({ buckets, truncated }) {
  if (buckets.length <= LARGEST_BUCKETS) return null;

  const compared = `${truncated ? 'the first ' : ''}${many(buckets.length, 'bucket')}`;
  return h('p', { class: 'quiet' }, `The ${LARGEST_BUCKETS} largest of ${compared}.`);
}

const drawn = (history, name, label, format) => line(history?.series?.find((one) => one.name === name)?.points ?? [], { label, format });

function moving(view, history) {
  return MOVING.map(({ name, label, now, format, source }) => tile(label, format(now(view.rates ?? {}) ?? 0), source, drawn(history, name, label, format)));
}

// What each node measures, where others than this one do.
function byNode(nodes, own) {
  if (!nodes.some(({ id }) => id !== own)) return null;
  const each = nodes.map(({ name, watts: now }) => h('div', { class: 'row' }, h('span', {}, name), h('span', { class: 'end' }, now === undefined ? '–' : watts(now))));
  return tile('Power by node', many(nodes.length, 'node'), 'Latest reading of each node’s power.sources. A shared meter counts for each node that lists it.', each);
}

// What the meters and UPSes of this node say; nothing where none is configured.
function power(known, history) {
  if (!known) return null;
  const said = ([word, weight]) => h('span', { class: weight }, word);
  const measured = known.watts !== undefined || known.month_watt_hours > 0;
  return [
    measured && tile('Power', known.watts === undefined ? '–' : watts(known.watts), meters(known), drawn(history, 'power_watts', 'Power', watts)),
    measured && tile('Energy this month', energy(known.month_watt_hours), 'Energy recorded by this node since the start of the month (UTC), from meter counters or power readings.'),
    known.breaker && tile('Breaker', said(LOADS[known.breaker] ?? [known.breaker, '']), 'Measured load compared with the continuous limit, which is 80 % of power.breaker_watts.'),
    known.ups.map((ups) => tile(`UPS ${ups.name}`, said(SUPPLIES[ups.supply] ?? [ups.supply, '']),
      `Reported by ${ups.source}${ups.why ? `: ${ups.why}` : ''}. ${ups.feeds_this ? 'It powers this node, which shuts down before the battery is empty.' : 'It does not power this node.'}`,
      h('div', { class: 'quiet' }, charge(ups)))),
  ];
}

function meters({ at, readings, watts: all }) {
  if (all === undefined) return 'No power meter has responded in the last minute.';
  const each = readings.filter((one) => one.watts !== undefined && !one.part_of).map((one) => `${one.device} of ${one.source} ${watts(one.watts)}`);
  return `Readings from power.sources at ${clock(at)}: ${each.slice(0, METERS).join(', ')}${each.length > METERS ? ' and more' : ''}.`;
}

function charge(ups) {
  const said = [ups.charge_percent !== undefined && `${Math.round(ups.charge_percent)} % charged`, ups.runtime_seconds !== undefined && `${span(ups.runtime_seconds)} runtime`].filter(Boolean);
  return said.length ? figure(said.join(', '), 'Reported by the UPS. Runtime is estimated at the current load.') : 'charge unknown';
}

export default async function overview({ root, signal, me }) {
  const head = h('div', { class: 'row' }, h('h1', {}, 'Overview'));
  put(root, head, h('div', { class: 'card skeleton tall' }));
  const slots = { disks: h('div', { class: 'disk-space' }), warnings: h('div', { class: 'stack' }), spare: h('div', { class: 'spare' }), space: h('div', {}), moving: h('div', { class: 'tiles' }), power: h('div', { class: 'tiles power' }) };
  const measured = past([...MOVING.map((one) => one.name), 'power_watts'], HOUR_S);
  let history;
  let nodes = [];
  let asked;
  let shown = '';
  const busy = () => [slots.moving, slots.power].some((slot) => slot.contains(document.activeElement));
  const draw = (view) => {
    put(slots.moving, moving(view, history));
    put(slots.power, power(view.power, history), byNode(nodes, view.node.id));
    const state = JSON.stringify([view.buckets, view.truncated, view.space.free >> 20, view.warnings]);
    // What did not change stays, and with it the focus and the tooltip.
    if (state === shown) return;
    shown = state;
    put(slots.disks, disks(view));
    put(slots.warnings, warnings(view));
    put(slots.space, space(view), omittedBuckets(view));
  };
  const refresh = async () => {
    const [view, series] = await Promise.all([getLimited(path('overview'), signal), me.may_monitor && measured(signal).catch(() => history)]);
    history = series;
    if (!busy()) draw(view);
    return view;
  };
  const together = async () => {
    if (!me.may_monitor) return;
    const due = asked === undefined || performance.now() - asked > NODES_MS;
    if (due) asked = performance.now();
    const [told, measures] = await Promise.all([spare(signal), due ? get(path('cluster', 'power'), signal).catch(() => nodes) : nodes]);
    nodes = measures;
    if (told?.textContent !== slots.spare.textContent && !slots.spare.contains(document.activeElement)) put(slots.spare, told);
  };
  // All at once, so that nothing moves under whoever reads; what the other nodes are asked for may take longer.
  const loading = refresh();
  const cards = summary(me, signal, card('Disks', me.may_monitor && h('a', { href: '/disks' }, 'Manage disks'), slots.disks));
  const soon = Promise.race([Promise.all([together(), cards.ready]), new Promise((resolve) => { setTimeout(resolve, PATIENCE_MS); })]);
  await Promise.all([loading, soon]);
  if (signal.aborted) return;
  put(root, head, cards.banner, slots.warnings, slots.spare, cards.top, slots.moving, slots.power, cards.bottom,
    card('Space by bucket', h('a', { href: '/buckets' }, 'All buckets'), slots.space));
  const timer = setInterval(() => {
    if (document.hidden) return;
    together();
    refresh().catch((why) => {
      // Force a redraw, so that health replaces the error once the node responds again.
      shown = '';
      if (why.name !== 'AbortError') put(slots.warnings, failed(why));
    });
  }, REFRESH_MS);
  signal.addEventListener('abort', () => clearInterval(timer));
}
