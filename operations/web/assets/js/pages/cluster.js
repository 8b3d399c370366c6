// Cluster: its nodes, what each sits behind, where copies stand, what may fail, who waits to be let in.

import { ask, get, path, post, query, remove, steps } from '../api.js';
import { h, icon, put } from '../dom.js';
import { bytes, count, decimal, many, nodeLabel, span } from '../format.js';
import { lossList } from '../losses.js';
import { attempt, capital, card, copyButton, dialog, failed, field, figure, form, table, toast, waiting } from '../ui.js';

const REFRESH_MS = 2000;
const STATES = { up: ['good', 'badge on', 'online'], away: ['bad', 'badge bad', 'offline'], asleep: ['good', 'badge', 'asleep'], unknown: ['warn', 'badge warn', 'unknown'] };
const DOMAINS = ['site', 'rack', 'circuit', 'switch'];
const DRILL_S = 30;

// The drill that was begun here: what fails, and until when. It ends by itself, also where this page is closed.
let trial;

// The joins that were approved here and are still running. They continue while another page is open.
const joining = h('div', { class: 'stack', hidden: true });

const unknown = () => h('span', { class: 'quiet' }, 'unknown');

function role(node) {
  if (node.leader) return 'leader';
  if (!node.voter) return 'learner';
  return node.witness ? 'witness' : 'voter';
}

function state(node) {
  const [sign, style, label] = STATES[node.state] ?? STATES.unknown;
  const more = [node.draining && 'draining', node.out && 'out of service', node.behind > 0 && node.state === 'up' && `lag ${count(node.behind)}`].filter(Boolean);
  return h('span', { class: style }, icon(sign), [label, ...more].join(', '));
}

function copies(node, alone) {
  if (node.witness) return h('span', { class: 'quiet' }, 'none');
  const own = node.copies;
  if (!own) return h('span', { class: 'quiet' }, alone ? 'single node' : 'unknown');
  if (own.level) return figure('in sync', 'This node has all replicas assigned to it.');
  if (!own.missing) return figure('syncing', 'This node is comparing its blocks with the other nodes.');
  const done = own.fetched / (own.fetched + own.missing);
  const left = own.remaining_secs === undefined ? '' : `, about ${span(own.remaining_secs)} left`;
  return [figure(`${many(own.missing, 'block')} to fetch${left}`, `${many(own.fetched, 'block')} (${bytes(own.fetched_bytes)}) fetched so far. The estimate assumes the same rate.`),
    h('progress', { max: 1, value: done, 'aria-label': `Sync progress of ${node.name}` })];
}

function place(node) {
  const said = DOMAINS.filter((name) => node[name]).map((name) => `${name} ${node[name]}`);
  return said.length ? said.join(', ') : h('span', { class: 'quiet' }, 'not set');
}

function drain(node, reload) {
  form(`Drain ${node.name}`, [h('p', {}, 'Moves this node’s replicas and vote to other nodes. The node keeps serving requests.')], 'Drain', async () => {
    await ask('PUT', path('cluster', 'nodes', node.id, 'drain'), { body: { drain: true } });
    reload();
  });
}

async function undrain(node, reload) {
  await attempt(() => ask('PUT', path('cluster', 'nodes', node.id, 'drain'), { body: { drain: false } }), `${node.name} is no longer draining`);
  reload();
}

async function letGo(node, reload) {
  const live = 'If it has the only replica of any data, drain it first.';
  const dead = h('strong', {}, 'It is offline. Data stored only on this node will be lost.');
  form(`Remove ${node.name}`, [h('p', {}, 'The node will be removed from the cluster. ', node.witness ? 'It stores no data.' : node.state === 'away' ? dead : live),
    await lossList([{ change: 'remove_node', node: node.id }]),
    !node.witness && h('p', {}, 'Its disk keeps the cluster’s keys. If you cannot erase it, rotate them afterwards on the Tenants page.')],
    'Remove', async () => { await remove(path('cluster', 'nodes', node.id)); reload(); }, true);
}

function acts(node, alone, reload) {
  if (alone) return null;
  return h('div', { class: 'row tight' },
    node.witness ? null : h('button', { class: 'small', type: 'button', 'aria-label': `${node.draining ? 'Cancel drain of' : 'Drain'} ${node.name}`, onclick: () => (node.draining ? undrain(node, reload) : drain(node, reload)) }, node.draining ? 'Cancel drain' : 'Drain'),
    h('button', { class: 'small danger', type: 'button', 'aria-label': `Remove ${node.name}`, onclick: () => letGo(node, reload) }, 'Remove'));
}

function diskUsage(node, { used, free, total }) {
  return h('div', { class: 'usage' },
    figure(`${bytes(used)} stored`, `Size of this node’s blocks. Capacity for replica placement: ${node.witness ? 'none' : bytes(node.capacity_bytes)}.`),
    h('progress', { max: total || 1, value: total - free, 'aria-label': `Disk usage of ${node.name}` }),
    h('small', { class: 'quiet' }, `${bytes(free)} free of ${bytes(total)}`));
}

function address(node) {
  if (node.addresses.length) return node.addresses.map((text) => h('div', { class: 'mono' }, text));
  return node.this ? figure(location.hostname, 'The console’s address. This node has no cluster address yet.') : unknown();
}

function nodes(cluster, usage, me, reload) {
  const alone = cluster.nodes.length < 2;
  const columns = ['Node', 'State', 'Address', 'Version', 'Usage', 'Replicas', 'Failure domain'];
  return h('div', { class: 'scroll' }, h('table', {},
    h('thead', {}, h('tr', {}, columns.map((text) => h('th', { scope: 'col' }, text)), h('th', { scope: 'col' }, h('span', { class: 'unseen' }, 'Actions')))),
    h('tbody', {}, cluster.nodes.map((node) => h('tr', {},
      h('td', {}, figure(nodeLabel(node), `Node ID: ${node.id}`, 'strong'), h('div', { class: 'quiet' }, role(node), node.this && ', this node')),
      h('td', {}, state(node)), h('td', {}, address(node)), h('td', {}, usage[node.id]?.release ?? unknown()),
      h('td', {}, usage[node.id] ? diskUsage(node, usage[node.id].space) : unknown()),
      h('td', {}, copies(node, alone)), h('td', {}, place(node)),
      h('td', {}, me.may_operate && acts(node, alone, reload)))))));
}

/**
 * The network links of all nodes, or nothing if the cluster has none.
 * @param {{ name: string, id: string, links: Record<string, any>[] }[]} members
 * @returns {HTMLElement | null}
 */
function links(members) {
  const rows = members.flatMap((node) => node.links.map((link) => {
    const [sign, style] = STATES[{ up: 'up', down: 'away' }[link.state] ?? 'unknown'];
    return [
      [nodeLabel(node), h('div', { class: 'mono' }, `${link.interface} ${link.address}`)],
      [link.peer_name, h('div', { class: 'mono' }, `${link.peer_interface} ${link.peer_address}`)],
      h('span', { class: style }, icon(sign), link.state),
      link.bytes_per_second ? `${decimal(link.bytes_per_second * 8 / 1e6)} Mbit/s` : unknown(),
      bytes(link.sent_bytes), bytes(link.received_bytes),
    ];
  }));
  if (!rows.length) return null;
  const view = table(['Node', 'Peer', 'State', 'Speed', 'Sent', 'Received'], rows);
  Object.assign(view, { tabIndex: 0, role: 'region', ariaLabel: 'Links between nodes' });
  return card('Network links', null, view);
}

function drill(loss, reload) {
  const what = `${loss.kind} ${loss.name}`;
  form(`Drill: failure of ${what}`, [
    h('p', {}, 'The drill disconnects ', h('strong', {}, loss.nodes.join(', ')), ' from the cluster. No outage is expected. If the leader is disconnected, writes pause for a few seconds.'),
    field('Seconds', 'seconds', { type: 'number', min: 5, max: 600, value: DRILL_S, required: true }),
    h('p', { class: 'quiet' }, 'On the command line, ', h('code', {}, `stead drill "${what}"`), ' also tests reads and writes, and compares the result with the prediction.'),
  ], 'Start drill', async ({ seconds }) => {
    await post(path('cluster', 'drill'), { what, seconds: Number(seconds) });
    trial = { what, until: Date.now() + Number(seconds) * 1000 };
    reload();
  });
}

async function stopDrill(reload) {
  const stopped = await attempt(async () => (await remove(path('cluster', 'drill'))).json());
  if (!stopped) return;
  trial = undefined;
  const deaf = stopped.deaf ?? [];
  toast(deaf.length ? `The drill continues until its timeout on unreachable nodes: ${deaf.join(', ')}` : 'Drill stopped', { bad: deaf.length > 0 });
  reload();
}

// Says what is tried, for how long, with a button that ends it. In place, so that the focus stays on that.
function trying(slot, reload) {
  const left = trial ? Math.ceil((trial.until - Date.now()) / 1000) : 0;
  if (left <= 0) trial = undefined;
  if (slot.dataset.what !== (trial?.what ?? '')) {
    slot.dataset.what = trial?.what ?? '';
    put(slot, trial && h('div', { class: 'note' }, icon('warn'), h('p', { class: 'grow' }, h('strong', {}, `Drill running: ${trial.what} is disconnected`), ', ', h('time', {}), ' left.'),
      h('button', { type: 'button', class: 'danger', onclick: () => stopDrill(reload) }, 'Stop the drill')));
  }
  if (trial) slot.querySelector('time').textContent = span(left);
}

/** @param {{name: string, reason: string}[]} stops @returns {HTMLElement} */
function stopped(stops) {
  return h('div', {}, h('span', { class: 'badge warn' }, icon('warn'), `available, except ${stops.map((role) => role.name).join(', ')}`),
    stops.map((role) => h('p', { class: 'quiet' }, role.reason)));
}

/** The services that one node provides at a time. @param {{name: string, holder?: string, standby: string[]}[]} all @returns {HTMLElement} */
function roles(all) {
  return h('div', { class: 'scroll', tabindex: '0', role: 'region', 'aria-label': 'The node of each service' }, h('table', {},
    h('thead', {}, h('tr', {}, ['Service', 'Runs on', 'Can move to'].map((text) => h('th', { scope: 'col' }, text)))),
    h('tbody', {}, all.map((role) => h('tr', {}, h('td', {}, role.name), h('td', {}, role.holder ?? 'no node'), h('td', {}, role.standby.join(', ') || 'no other node'))))));
}

function losses(cluster, me, reload) {
  // Red badges would suggest that something has failed.
  if (cluster.nodes.length === 1) {
    return h('p', {}, 'This is the only node, so its services stop while it is off. ', h('a', { href: '/disks' }, 'Parity'), ' protects the data against a failed disk, and a ',
      h('a', { href: '/backups' }, 'backup'), ' against the loss of the machine. With three nodes, any one can fail.');
  }
  const verdict = (fine, words, otherwise) => h('span', { class: fine ? 'badge on' : 'badge bad' }, icon(fine ? 'good' : 'bad'), fine ? words : otherwise);
  /** @returns {HTMLElement} */
  const unverified = () => h('span', { class: 'badge warn' }, icon('warn'), 'unverified');
  const data = (loss) => loss.unverified ? unverified() : verdict(loss.data_stays, 'safe', ['switch', 'circuit'].includes(loss.kind) ? 'temporarily unavailable' : 'data loss');
  const service = (loss) => loss.unverified && loss.votes >= loss.quorum ? unverified() : verdict(loss.service_goes_on, 'available', loss.votes < loss.quorum ? `no quorum (${loss.votes}/${loss.quorum})` : 'some reads fail');
  // Only what is forecast to be safe is tried, and not by a node that would fail with it.
  const own = cluster.nodes.find((node) => node.this)?.id;
  const tries = (loss) => loss.data_stays && loss.service_goes_on && !loss.ids.includes(own) && loss.ids.every((id) => cluster.nodes.some((node) => node.id === id && node.state === 'up'));
  return h('div', { class: 'stack' },
    h('p', {}, h('strong', {}, figure(many(cluster.can_lose, 'node'), 'The number of nodes that can currently fail without data loss or downtime.')), ` can fail: ${cluster.because}.`),
    h('div', { class: 'scroll', tabindex: '0', role: 'region', 'aria-label': 'Impact of each failure' }, h('table', {},
      h('thead', {}, h('tr', {}, ['Failure', 'Data', 'Service', 'Nodes'].map((text) => h('th', { scope: 'col' }, text)), h('th', { scope: 'col' }, h('span', { class: 'unseen' }, 'Actions')))),
      h('tbody', {}, (cluster.losses ?? []).map((loss) => h('tr', {}, h('td', {}, `${loss.kind} ${loss.name}`), h('td', {}, data(loss)), h('td', {}, loss.service_goes_on && loss.stops?.length ? stopped(loss.stops) : service(loss)), h('td', { class: 'quiet' }, loss.nodes.join(', ')),
        h('td', {}, me.may_operate && tries(loss) && h('button', { class: 'small', type: 'button', 'aria-label': `Drill: failure of ${loss.kind} ${loss.name}`, onclick: () => drill(loss, reload) }, 'Drill'))))))),
    cluster.roles?.length > 0 && roles(cluster.roles));
}

/** Shows the progress of an approved node until it has caught up. @param {string} id @param {string} name @param {() => void} reload @returns {Promise<void>} */
async function followJoin(id, name, reload) {
  const bar = h('progress', { 'aria-label': `Progress of ${name}` });
  const row = h('div', { class: 'note info' }, h('p', { class: 'grow' }, h('strong', {}, name), ' is approved, and is catching up.'), bar);
  joining.append(row);
  joining.hidden = false;

  try {
    const { warnings } = await steps(path('cluster', 'nodes', id, 'catch-up'), { undo_join: true }, ({ done, total }) => {
      if (total) Object.assign(bar, { max: total, value: done });
    });
    toast(`Node ${name} joined`);
    for (const { what, next } of warnings) toast(what, { bad: true, next, stays: true });
  } catch (why) {
    // The result may arrive long after the click, so it stays until it is dismissed.
    toast(capital(why.message), { bad: true, next: why.next, stays: true });
  }

  row.remove();
  joining.hidden = !joining.firstChild;
  reload();
}

async function approve(code, reload) {
  const { waiting: pending = [] } = await get(path('cluster'));
  const { node: id } = await post(path('cluster', 'approve') + query({ no_wait: true }), { code });

  // Not awaited, so that the form closes while the node catches up.
  followJoin(id, nodeLabel(pending.find((node) => node.id === id) ?? { id }), reload);
  reload();
}

function joiners(cluster, me, reload) {
  const wait = cluster.waiting ?? [];
  if (!wait.length) return h('p', { class: 'quiet' }, 'No nodes are waiting. To add one, run ', h('code', {}, 'stead up --join'), ' on it and approve the code that it prints.');
  return h('ul', { class: 'bars' }, wait.map((node) => h('li', { class: 'row' },
    h('div', { class: 'grow' }, h('strong', {}, nodeLabel(node)), h('p', {}, 'Check that the node shows the code ', h('strong', {}, h('code', {}, node.code)), '.')),
    me.may_operate && h('button', { class: 'primary', type: 'button', 'aria-label': `Approve ${node.name} with code ${node.code}`, onclick: () => attempt(() => approve(node.code, reload)) }, 'Approve'))));
}

async function ticket() {
  await attempt(async () => {
    const made = await post(path('cluster', 'ticket'));
    dialog('Join ticket', h('div', { class: 'stack' }, h('p', {}, 'Run this on a machine that cannot discover the cluster. You still need to approve its code.'),
      h('div', { class: 'row tight' }, h('pre', { class: 'grow', tabindex: '0' }, `stead up --join ${made.ticket}`), copyButton(`stead up --join ${made.ticket}`, 'command'))));
  });
}

function byCode(reload) {
  form('Approve node', [field('Code', 'code', { required: true, maxLength: 12, autofocus: true, spellcheck: false, autocomplete: 'off' }, 'The six-character code that the joining node prints.')], 'Approve', ({ code }) => approve(code, reload));
}

export default async function cluster({ root, signal, me }) {
  const slots = Object.fromEntries(['nodes', 'losses', 'waiting'].map((name) => [name, h('div', {}, waiting(3))]));
  const drilled = h('div', { data: { what: '' } });
  const linked = h('div', { hidden: true });
  let shown = '';
  const load = async () => {
    try {
      trying(drilled, load);
      const [now, usage, members] = await Promise.all([get(path('cluster'), signal), get(path('cluster', 'usage'), signal), get(path('cluster', 'links'), signal)]);
      put(linked, links(members));
      linked.hidden = !linked.firstChild;
      const told = JSON.stringify([now, Object.values(usage).map(({ release, space }) => [release, bytes(space.used), bytes(space.free)])]);
      // What did not change stays, and with it the focus and the tooltip.
      if (told === shown) return;
      shown = told;
      put(slots.nodes, nodes(now, usage, me, load));
      put(slots.losses, losses(now, me, load));
      put(slots.waiting, joiners(now, me, load));
    } catch (why) {
      shown = '';
      if (why.name !== 'AbortError') put(slots.nodes, failed(why, load));
    }
  };
  put(root, h('div', { class: 'row' }, h('h1', {}, 'Cluster'), me.may_operate && h('span', { class: 'end row tight' },
    h('button', { type: 'button', onclick: ticket }, 'Join ticket'), h('button', { class: 'primary', type: 'button', onclick: () => byCode(load) }, icon('plus'), 'Approve node'))), drilled, joining,
    card('Nodes', null, slots.nodes), linked, card('Waiting for approval', null, slots.waiting), card('Fault tolerance', null, slots.losses));
  const busy = () => document.hidden || root.contains(document.activeElement);
  const timer = setInterval(() => {
    trying(drilled, load);
    if (!busy()) load();
  }, REFRESH_MS);
  signal.addEventListener('abort', () => clearInterval(timer));
  await load();
}
