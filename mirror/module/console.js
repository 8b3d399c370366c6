// @ts-check
// The console page with the project-by-node matrix of the mirror fleet.

/**
 * @typedef {import('../../operations/web/assets/js/kit.js').PageContext} PageContext
 * @typedef {{state: string, in_rotation: boolean, age_secs: ?number, disagrees_with?: ?string,
 *   selection: {subtrees: string[], variant: ?string}}} Copy
 * @typedef {{disk: ?{free_bytes: number}, egress_rate: number,
 *   projects: Record<string, {state: string, bytes: number}>}} Report
 * @typedef {{state: string, sponsor: ?string, projects: Record<string, Copy>, report: ?Report,
 *   problems: {message: string, next: string}[]}} MirrorNode
 * @typedef {{content_time: ?number, warnings: string[], waiting: ?object}} CopyDetails
 * @typedef {{state: string, confirmed_by: string[]}} Manifest
 * @typedef {{projects: string[], nodes: Record<string, MirrorNode>,
 *   manifests?: Record<string, Record<string, Manifest>>,
 *   details?: Record<string, Record<string, CopyDetails>>}} Status
 */

const REFRESH_MS = 5000;
/** @type {Record<string, string>} */
const TONES = {
  online: 'on', fresh: 'on', stale: 'warn', 'sync failed': 'warn', disagrees: 'warn',
  offline: 'bad', corrupt: 'bad',
};

/** @param {PageContext} context */
export default async function mirrors({ root, signal, kit, me }) {
  const { attempt, bytes, card, empty, get, h, path, post, put, rate, span } = kit;
  /** @param {string} text */
  const badge = (text) => h('span', { class: `badge ${TONES[text] ?? ''}` }, text);
  /** @param {?string | false} text */
  const detail = (text) => text && h('div', { class: 'quiet' }, h('small', {}, text));

  /** @param {MirrorNode} node @param {string} project @param {CopyDetails} [details] @param {Manifest} [manifest] */
  function cell(node, project, details, manifest) {
    if (!Object.hasOwn(node.projects, project)) return h('td', { class: 'quiet' }, '–');
    const { state, age_secs: age, selection, disagrees_with: other } = node.projects[project];
    const report = node.report?.projects[project];
    return h('td', {},
      badge(node.state === 'online' ? state : 'out of rotation'), ' ',
      report?.state === 'syncing' && badge('syncing'),
      Boolean(details?.waiting) && badge('waiting'),
      report?.state === 'failed' && badge('sync failed'),
      Boolean(other) && badge('disagrees'),
      detail(age !== null && `${bytes(report?.bytes)}, ${span(age)} ago`),
      detail(typeof details?.content_time === 'number'
        && `Content ${span(Math.max(0, Date.now() / 1000 - details.content_time))} old`),
      manifest && detail(manifest.state === 'confirmed'
        ? `Confirmed by ${manifest.confirmed_by.join(' and ')}` : `Manifest ${manifest.state}`),
      detail(details?.warnings?.[0] ?? null),
      detail(selection.variant ?? selection.subtrees.join(', ')));
  }

  const [table, problems] = [h('table'), h('div')];
  const notice = h('p', { class: 'quiet', role: 'status' });

  /** @param {Status} status */
  function render({ projects, nodes, details, manifests }) {
    const headings = ['Node', 'State', 'Disk free', 'Egress', ...projects].map((text) => h('th', { scope: 'col' }, text));
    const rows = Object.entries(nodes).map(([name, node]) => h('tr', {},
      h('td', { role: 'rowheader' }, h('strong', {}, name), detail(node.sponsor)),
      h('td', {}, badge(node.state)),
      h('td', {}, node.report?.disk ? bytes(node.report.disk.free_bytes) : '–'),
      h('td', {}, node.report && node.state !== 'offline' ? rate(node.report.egress_rate) : '–'),
      projects.map((project) => cell(node, project, details?.[name]?.[project], manifests?.[name]?.[project]))));
    put(table, h('thead', {}, h('tr', {}, headings)), h('tbody', {}, rows));
    const items = Object.entries(nodes).flatMap(([name, node]) => node.problems.map(({ message, next }) =>
      h('li', {}, h('strong', {}, name), `: ${message}`, detail(`Next step: ${next}`))));
    put(problems, items.length > 0 && card('Problems', null, h('ul', {}, items)));
    put(notice);
  }

  const load = () => get(path('mirror', 'status'), signal);
  const status = await load();
  if (!status.projects.length) {
    const hint = h('p', {}, 'Describe them in a fleet file and run ', h('code', {}, 'stead mirror apply FILE'), '.');
    put(root, h('h1', {}, 'Mirrors'), empty('globe', 'No projects are mirrored', hint));
    return;
  }
  render(status);
  const onclick = () => attempt(() => post(path('mirror', 'sync')), 'Sync requested');
  const matrix = h('div', { class: 'scroll', tabindex: 0, role: 'region', 'aria-label': 'Mirror matrix' }, table);
  put(root, h('h1', {}, 'Mirrors'), h('div', { class: 'stack' },
    card('Projects by node', me.may_manage_cluster && h('button', { type: 'button', onclick }, 'Sync all'), matrix, notice), problems));
  const outdated = () => put(notice, 'Cannot refresh the status. This table may be out of date.');
  const timer = setInterval(() => load().then(render, outdated), REFRESH_MS);
  signal.addEventListener('abort', () => clearInterval(timer));
}
