// @ts-check
// The console page that lists backup targets and friends.

/** @typedef {{name: string, location: string, running: boolean, problem: string | null, jobs: Record<string, {succeeded: string | null} | undefined>}} Target */
/** @typedef {{name: string, state: string, node: string, used_bytes: number | null, offer: {quota_bytes: number}}} Friend */

/** @param {import('../../operations/web/assets/js/kit.js').PageContext} context */
export default async function backups({ root, signal, kit }) {
  const { ago, bytes, card, empty, get, h, path, put } = kit;
  /** @type {[Target[], Friend[]]} */
  const [targets, friends] = await Promise.all([get(path('backup', 'targets'), signal), get(path('friends'), signal)]);
  /** @type {(headings: string[], rows: string[][], none: string, command: string) => Node} */
  const table = (headings, rows, none, command) => {
    if (!rows.length) return empty('clock', none, h('p', {}, 'Add one with ', h('code', {}, command), '.'));
    const head = h('thead', {}, h('tr', {}, headings.map((text) => h('th', { scope: 'col' }, text))));
    const body = h('tbody', {}, rows.map((row) => h('tr', {}, row.map((text) => h('td', {}, text)))));
    return h('div', { class: 'scroll' }, h('table', {}, head, body));
  };
  const targetRows = targets.map(({ name, location, running, problem, jobs }) => {
    const times = [jobs.backup, jobs.test].map((job) => (job?.succeeded ? ago(job.succeeded) : 'Never'));
    return [name, location, ...times, problem ?? (running ? 'Running' : 'OK')];
  });
  const friendRows = friends.map(({ name, state, node, used_bytes: used, offer }) =>
    [name, state, used === null ? 'Unknown' : bytes(used), bytes(offer.quota_bytes), node]);
  put(
    root,
    h('h1', {}, 'Backups'),
    card('Targets', null, table(['Target', 'Location', 'Last backup', 'Last test restore', 'State'], targetRows, 'No backup targets', 'stead backup target add')),
    card('Friends', null, table(['Friend', 'State', 'Used', 'Quota', 'Node'], friendRows, 'No friend stores backups here', 'stead friend invite')),
  );
}
