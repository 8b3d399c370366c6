// @ts-check
// The console page that finds or uploads signed packages, and follows a rolling upgrade.

/** @typedef {{version: string, commit?: string, arch: string}} Build */
/** @typedef {{name: string, build?: Build, state: string, error?: string}} Member */
/** @typedef {{version: string, state: string, started: string, upgraded: string[], error?: string}} Rollout */
/** @typedef {{version: string, channel: string, is_newer: boolean, checked: string}} Release */
/** @typedef {{upgrade?: Rollout, waiting?: string, nodes: Member[], release?: Release}} Status */

const POLL_MS = 2000;
const MAX_PACKAGE_BYTES = 2 ** 30;
const MAX_SIGNATURE_BYTES = 2048;
/** @type {Record<string, 'on' | 'warn' | 'bad'>} */
const STYLES = { upgraded: 'on', complete: 'on', failed: 'bad', halted: 'bad', offline: 'warn', unsupported: 'warn' };

/**
 * Finds each package's signature by its file name, and encodes it for the API.
 * @param {File[]} packages
 * @param {File[]} signatures
 */
function pair(packages, signatures) {
  return Promise.all(packages.map(async (file) => {
    const signature = signatures.find(({ name }) => name === `${file.name}.sig` || name === `${file.name}.asc`);
    if (!signature) throw new Error(`${file.name} is not signed: also choose ${file.name}.sig`);
    if (file.size > MAX_PACKAGE_BYTES) throw new Error(`${file.name} exceeds 1 GiB`);
    if (signature.size > MAX_SIGNATURE_BYTES) throw new Error(`${signature.name} exceeds 2 KiB`);
    const bytes = new Uint8Array(await signature.arrayBuffer());
    return { file, signature: Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('') };
  }));
}

/** @param {import('../../operations/web/assets/js/kit.js').PageContext} context */
export default async function upgrade({ root, signal, kit }) {
  const { ago, badge, button, capital, card, checkbox, confirmButton, field, form, get, h, notice } = kit;
  const { path, post, put, query, remove, send, table } = kit;
  const url = path('cluster', 'upgrade');
  const [content, connection] = [h('div', { class: 'stack' }), h('p', { class: 'quiet', role: 'status' })];
  let shown = '';

  const progress = h('p', { class: 'quiet', role: 'status' });

  /** @param {HTMLFormElement} element @returns {Promise<{sha256: string}[]>} */
  async function upload(element) {
    const chosen = (/** @type {string} */ name) => /** @type {File[]} */ (new FormData(element).getAll(name));
    const packages = [];
    for (const { file, signature } of await pair(chosen('packages'), chosen('signatures'))) {
      const onProgress = (/** @type {number} */ sent) =>
        put(progress, `Uploading ${file.name}: ${Math.floor(100 * sent / file.size)}%`);
      packages.push(await send(`${url}/packages${query({ signature })}`, file, { onProgress, signal }));
    }
    return packages;
  }

  /** @param {string} version @returns {Promise<{sha256: string}[]>} */
  async function download(version) {
    put(progress, `Downloading Stead ${version}…`);
    return (await post(`${url}/download`, { version })).packages;
  }

  /** @param {string} [version] The channel's release. Without it, the user chooses packages. */
  function start(version) {
    const files = { type: 'file', multiple: true, required: true };
    const seconds = { type: 'number', min: 1, max: 86400, required: true };
    form(version ? `Install Stead ${version}` : 'Upgrade the cluster', [
      !version && field('Packages', 'packages', files, 'A .deb file or tarball for each architecture.'),
      !version && field('Signatures', 'signatures', files, 'The .sig or .asc file of each package.'),
      field('Soak time in seconds', 'soak', { ...seconds, value: 30 }, 'How long each node must stay healthy.'),
      field('Health timeout in seconds', 'timeout', { ...seconds, value: 600 }, 'A node that takes longer rolls back.'),
      checkbox('Allow downtime if the cluster cannot lose a node', 'downtime'),
      progress,
    ], 'Start upgrade', async (/** @type {Record<string, string>} */ values, /** @type {HTMLFormElement} */ element) => {
      const downtime = { allow_downtime: Boolean(values.downtime) };
      await post(`${url}/check`, downtime);
      const stored = await (version ? download(version) : upload(element)).finally(() => put(progress));
      const packages = stored.map(({ sha256 }) => sha256);
      show(await post(url, { packages, soak_secs: Number(values.soak), timeout_secs: Number(values.timeout), ...downtime }));
    });
  }

  /** @param {Release | undefined} release */
  function releaseCard(release) {
    const check = async () => {
      await post(`${url}/channel`, {});
      show(await get(url, signal));
    };
    const tools = [button('Check for releases', () => kit.attempt(check)), release?.is_newer && button('Install', () => start(release.version))];
    if (!release) {
      return card('Releases', tools, h('p', {}, 'Stead contacts its release channel only when you ask, or daily if ',
        h('code', {}, 'upgrade.check_daily'), ' is on.'));
    }
    return card('Releases', tools,
      h('p', {}, release.is_newer ? `Stead ${release.version} is available.` : `The cluster is up to date. The channel offers ${release.version}.`),
      h('p', { class: 'quiet' }, `Checked ${ago(release.checked)} at ${release.channel}`));
  }

  /** @param {Status} status */
  function show(status) {
    // An unchanged page keeps its focus.
    if (shown === JSON.stringify(status)) return;
    shown = JSON.stringify(status);
    const { upgrade: rollout, waiting, nodes } = status;
    const state = (/** @type {string} */ name) => badge(capital(name), STYLES[name]);
    const cancel = async () => show(await (await remove(url)).json());
    const tools = rollout?.state === 'running'
      ? confirmButton('Stop', 'the upgrade', 'Upgraded nodes keep the new release.', cancel)
      : [rollout?.state === 'halted' && button('Dismiss failure', () => kit.attempt(cancel)), button('Upgrade', () => start())];
    const rows = nodes.map(({ name, build, state: step, error }) => [
      name, build ? `${build.version} (${build.commit?.slice(0, 8) ?? 'unknown commit'})` : 'Unknown',
      build?.arch ?? '', state(step), error ?? '',
    ]);
    put(content,
      rollout?.state !== 'running' && releaseCard(status.release),
      card(rollout ? `Upgrade to ${rollout.version}` : 'Rolling upgrade', tools,
        rollout
          ? h('p', {}, state(rollout.state), ` ${rollout.upgraded.length} of ${nodes.length} nodes upgraded. Started ${ago(rollout.started)}.`)
          : h('p', {}, 'Nodes install a signed package one at a time. A node that fails rolls back, and the upgrade stops.'),
        waiting && notice('info', capital(waiting)),
        rollout?.state === 'halted' && notice('bad', capital(rollout.error ?? ''))),
      card('Nodes', null, table(['Node', 'Release', 'Architecture', 'State', 'Problem'], rows)));
  }

  async function poll() {
    if (signal.aborted) return;
    try {
      if (!document.hidden) {
        // Unlike `get`, this returns to the page after a sign-in.
        const response = await fetch(url, { signal, cache: 'no-store' });
        if (response.status === 401) {
          location.assign('/signin?next=/upgrade');
          return;
        }
        if (!response.ok) throw new Error(response.statusText);
        show(await response.json());
      }
      put(connection);
    } catch {
      put(connection, 'This node is not responding. It may be restarting.');
    }
    setTimeout(poll, POLL_MS);
  }

  show(await get(url, signal));
  put(root, h('h1', {}, 'Upgrade'), content, connection);
  setTimeout(poll, POLL_MS);
}
