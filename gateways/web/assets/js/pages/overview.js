// Overview: the node at a glance, what moves now, what needs a person, what just happened.

import { events, get, path, query } from '../api.js';
import { line, past } from '../chart.js';
import { h, icon, put } from '../dom.js';
import { bucketUrl, feedItem } from '../facts.js';
import { bytes, clock, count, decimal, energy, many, moment, rate, span, watts } from '../format.js';
import { healthBadge } from '../health.js';
import { card, copyButton, empty, explain, failed, figure } from '../ui.js';

const REFRESH_MS = 2000;
const PATIENCE_MS = 250;
const SHOWN = 12;
const METERS = 8;
const HOUR_S = 3600;
// How often all nodes are asked what they measure: their meters are, about as often.
const NODES_MS = 10000;

const MOVING = [
  { name: 'requests', label: 'Requests', now: (rates) => rates.requests_per_s, format: (n) => `${decimal(n)}/s`, source: 'Requests that this node answered, over all gateways, averaged over the last seconds. From its own metrics (/metrics, stead_requests).' },
  { name: 'bytes_in', label: 'Coming in', now: (rates) => rates.bytes_in_per_s, format: rate, source: 'Bytes of bodies that arrived per second, over all gateways. From the node’s own metrics.' },
  { name: 'bytes_out', label: 'Going out', now: (rates) => rates.bytes_out_per_s, format: rate, source: 'Bytes of bodies that were sent per second, over all gateways. From the node’s own metrics.' },
];

// Words of the API in those of people, and how much they matter.
const LOADS = { fine: ['Fine', ''], near: ['Near its limit', 'warn'], above: ['Above its limit', 'bad'], over: ['Overloaded', 'bad'] };
const SUPPLIES = { mains: ['On mains', ''], battery: ['On battery', 'warn'], battery_low: ['Battery low', 'bad'], switches_off: ['Switches off', 'bad'], unknown: ['Unknown', 'warn'] };

function tile(label, value, source, more) {
  return h('div', { class: 'tile' }, h('div', { class: 'label' }, label), h('div', { class: 'big' }, figure(value, source)), more);
}

function tiles(view) {
  const objects = view.buckets.reduce((sum, bucket) => sum + bucket.objects, 0);
  const stored = view.buckets.reduce((sum, bucket) => sum + bucket.bytes, 0);
  const { total, free, used } = view.space;
  const full = total ? Math.round(((total - free) / total) * 100) : 0;
  return h('div', { class: 'tiles' },
    tile('Objects', count(objects), 'Current objects of all buckets, counted by the view `names`, which is folded from the log.', h('div', { class: 'quiet' }, many(view.buckets.length, 'bucket'))),
    tile('Stored', bytes(stored), 'Sizes of all current objects. What is equal is kept once, so the disk may hold less.', h('div', { class: 'quiet' }, figure(`${bytes(used)} on disk`, 'Size of the packs in which this node keeps its blocks, older versions included.'))),
    tile('Free', bytes(free), 'Free space of the file system that holds the data directory.', h('div', { class: 'quiet' }, `${full} % of ${bytes(total)} is used`)),
    tile('Log', `#${count(view.position)}`, 'Position of the last event in the log of main. Every change adds one line; none is ever changed.', h('div', { class: 'quiet' }, figure(`up ${span(view.node.uptime_s)}`, `The process runs since ${moment(view.node.started)}.`))));
}

// What may be lost, where there is more than one node.
async function spare(signal) {
  const cluster = await get(path('cluster'), signal).catch(() => null);
  if (!cluster || cluster.nodes.length < 2) return null;
  const up = cluster.nodes.filter((node) => node.state === 'up').length;
  return h('p', { class: 'row tight' }, h('a', { href: '/cluster' }, `${up} of ${many(cluster.nodes.length, 'node')} up`), '; ',
    figure(many(cluster.can_lose, 'node'), 'Whichever they are, without losing data or service, as things are now.'), ` may be lost: ${cluster.because}`);
}

/**
 * @param {{health?: 'healthy' | 'degraded' | 'critical', warnings: {what: string, next: string, code: string, critical: boolean}[]}} view
 * @returns {HTMLElement[]}
 */
function warnings({ health, warnings: list }) {
  if (!health) return [h('p', { class: 'quiet' }, 'This key may not view health checks.')];
  const summary = h('p', { class: 'row tight' }, healthBadge(health), h('a', { href: '/health' }, 'See what was checked'));
  return [summary, ...list.map((one) => h('div', { class: one.critical ? 'note bad-note' : 'note' }, icon(one.critical ? 'bad' : 'warn'), h('div', { class: 'grow' },
    h('p', {}, h('strong', {}, one.what)), h('p', {}, one.next)), explain(one.code)))];
}

function space(view) {
  if (!view.buckets.length) {
    const s3 = view.node.endpoints?.s3 ?? location.origin;
    const command = `aws --endpoint-url ${s3} s3 mb s3://photos`;
    return empty('buckets', 'No bucket yet',
      h('p', {}, 'A bucket holds objects. Make one under ', h('a', { href: '/buckets' }, 'Buckets'), ', or with any S3 client:'),
      h('div', { class: 'row tight' }, h('pre', { class: 'grow', tabindex: '0' }, command), copyButton(command, 'command')));
  }
  const sorted = [...view.buckets].sort((a, b) => b.bytes + (b.version_bytes ?? 0) - a.bytes - (a.version_bytes ?? 0)).slice(0, 8);
  const largest = Math.max(1, ...sorted.map((bucket) => bucket.bytes + (bucket.version_bytes ?? 0)));
  return h('ul', { class: 'bars' }, sorted.map((bucket) => {
    const older = bucket.version_bytes ?? 0;
    const now = h('i', {});
    const then = h('i', { class: 'second' });
    now.style.width = `${(bucket.bytes / largest) * 100}%`;
    then.style.width = `${(older / largest) * 100}%`;
    return h('li', {},
      h('div', { class: 'row' }, h('a', { href: bucketUrl(bucket.name) }, bucket.name),
        h('span', { class: 'end quiet' }, figure(`${bytes(bucket.bytes)} in ${many(bucket.objects, 'object')}`, 'Current objects of this bucket, counted by the view `names`.'),
          older ? [' + ', figure(`${bytes(older)} older`, 'Versions behind the current ones. The collector frees them when their retention has passed.')] : null)),
      h('div', { class: 'bar split', 'aria-hidden': 'true' }, now, then));
  }));
}

const drawn = (history, name, label, format) => line(history?.series?.find((one) => one.name === name)?.points ?? [], { label, format });

function moving(view, history) {
  return MOVING.map(({ name, label, now, format, source }) => tile(label, format(now(view.rates ?? {}) ?? 0), source, drawn(history, name, label, format)));
}

// What each node measures, where others than this one do.
function byNode(nodes, own) {
  if (!nodes.some(({ id }) => id !== own)) return null;
  const each = nodes.map(({ name, watts: now }) => h('div', { class: 'row' }, h('span', {}, name), h('span', { class: 'end' }, now === undefined ? '–' : watts(now))));
  return tile('Power by node', many(nodes.length, 'node'), 'What the meters of each node (its power.sources) said last. A meter that two nodes name counts at both.', each);
}

// What the meters and UPSes of this node say; nothing where none is configured.
function power(known, history) {
  if (!known) return null;
  const said = ([word, weight]) => h('span', { class: weight }, word);
  const measured = known.watts !== undefined || known.month_watt_hours > 0;
  return [
    measured && tile('Power', known.watts === undefined ? '–' : watts(known.watts), meters(known), drawn(history, 'power_watts', 'Power', watts)),
    measured && tile('Energy this month', energy(known.month_watt_hours), 'Since the first of the month (UTC), as far as this node saw it: by the meters’ own counters, else by their watts.'),
    known.breaker && tile('Breaker', said(LOADS[known.breaker] ?? [known.breaker, '']), 'All that is measured, against what a breaker of power.breaker_watts carries for hours: 80 % of it.'),
    known.ups.map((ups) => tile(`UPS ${ups.name}`, said(SUPPLIES[ups.supply] ?? [ups.supply, '']),
      `As its server says (${ups.source})${ups.why ? `: ${ups.why}` : ''}. ${ups.feeds_this ? 'It feeds this node, which stops before the battery is empty.' : 'It does not feed this node.'}`,
      h('div', { class: 'quiet' }, charge(ups)))),
  ];
}

function meters({ at, readings, watts: all }) {
  if (all === undefined) return 'No meter of this node has answered within the last minute.';
  const each = readings.filter((one) => one.watts !== undefined && !one.part_of).map((one) => `${one.device} of ${one.source} ${watts(one.watts)}`);
  return `What the meters of this node (power.sources) said at ${clock(at)}: ${each.slice(0, METERS).join(', ')}${each.length > METERS ? ' and more' : ''}.`;
}

function charge(ups) {
  const said = [ups.charge_percent !== undefined && `${Math.round(ups.charge_percent)} % charged`, ups.runtime_seconds !== undefined && `lasts ${span(ups.runtime_seconds)}`].filter(Boolean);
  return said.length ? figure(said.join(', '), 'The battery, as the UPS says; how long it lasts is at the load of now.') : 'charge not known';
}

function feed(signal) {
  const list = h('ol', { class: 'feed' });
  const state = h('span', { class: 'badge' }, 'connecting');
  const quiet = h('p', { class: 'quiet' }, 'Nothing has happened yet. Whatever anybody does, through whatever protocol, appears here.');
  const add = (event, fresh) => {
    quiet.remove();
    list.prepend(feedItem(event, fresh));
    while (list.children.length > SHOWN) list.lastChild.remove();
  };
  const live = (from) => events({ from }, {
    signal,
    onEvent: (event) => add(event, true),
    onState: (up) => {
      state.className = up ? 'badge on' : 'badge warn';
      put(state, h('span', { class: 'dot' }), up ? 'live' : 'reconnecting');
    },
  });
  // Answers the last position that is shown.
  const fill = async () => {
    const known = await get(path('log') + query({ last: SHOWN }), signal).catch(() => ({ items: [] }));
    for (const item of known.items) add(item, false);
    return known.items.at(-1)?.position;
  };
  return { fill, live, node: card('What happens', [state, h('a', { href: '/log' }, 'Whole log')], quiet, list) };
}

export default async function overview({ root, signal }) {
  const head = h('div', { class: 'row' }, h('h1', {}, 'Overview'));
  put(root, head, h('div', { class: 'tiles' }, Array.from({ length: 4 }, () => h('div', { class: 'tile skeleton' }))), h('div', { class: 'card skeleton tall' }));
  const slots = { tiles: h('div', {}), warnings: h('div', { class: 'stack' }), spare: h('div', { class: 'spare' }), space: h('div', {}), moving: h('div', { class: 'tiles' }), power: h('div', { class: 'tiles power' }) };
  const happens = feed(signal);
  const measured = past([...MOVING.map((one) => one.name), 'power_watts'], HOUR_S);
  let history;
  let nodes = [];
  let asked;
  let shown = '';
  const busy = () => [slots.moving, slots.power].some((slot) => slot.contains(document.activeElement));
  const draw = (view) => {
    put(slots.moving, moving(view, history));
    put(slots.power, power(view.power, history), byNode(nodes, view.node.id));
    const state = JSON.stringify([view.buckets, view.space.used, view.space.free >> 20, view.position, view.warnings, Math.floor(view.node.uptime_s / 60)]);
    // What did not change stays, and with it the focus and the tooltip.
    if (state === shown) return;
    shown = state;
    put(slots.tiles, tiles(view));
    put(slots.warnings, warnings(view));
    put(slots.space, space(view));
  };
  const refresh = async () => {
    const [view, series] = await Promise.all([get(path('overview'), signal), measured(signal).catch(() => history)]);
    history = series;
    if (!busy()) draw(view);
    return view;
  };
  const together = async () => {
    const due = asked === undefined || performance.now() - asked > NODES_MS;
    if (due) asked = performance.now();
    const [told, measures] = await Promise.all([spare(signal), due ? get(path('cluster', 'power'), signal).catch(() => nodes) : nodes]);
    nodes = measures;
    if (told?.textContent !== slots.spare.textContent && !slots.spare.contains(document.activeElement)) put(slots.spare, told);
  };
  // All at once, so that nothing moves under whoever reads; what the other nodes are asked for may take longer.
  const soon = Promise.race([together(), new Promise((resolve) => { setTimeout(resolve, PATIENCE_MS); })]);
  const [first, last] = await Promise.all([refresh(), happens.fill(), soon]);
  if (signal.aborted) return;
  put(root, head, slots.tiles, slots.warnings, slots.spare, slots.moving, slots.power,
    h('div', { class: 'columns wide' }, happens.node, card('Space by bucket', h('a', { href: '/buckets' }, 'All buckets'), slots.space)));
  happens.live((last ?? first.position) + 1);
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
