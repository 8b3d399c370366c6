// @ts-check
// The console page that shares buckets over SMB and NFS, and sets their quotas.

/** @typedef {import('../../operations/web/assets/js/kit.js').PageContext} PageContext */
/** @typedef {{bucket: string, rules: {network: string, read_only: boolean, root_squash: boolean}[]}} Export */
/** @typedef {{name: string, bucket: string, read_only: boolean, time_machine: boolean}} SmbShare */
/** @typedef {{bucket: string, prefix?: string, is_default?: boolean, limits: {bytes: number | null, objects: number | null}, used_bytes: number, upload_bytes: number, used_objects: number}} Quota */
/** @typedef {PageContext & {endpoints: Record<string, string>, buckets: string[], refresh: () => Promise<void>}} Page */
/** @typedef {Record<string, string>} Values */

const GIB = 2 ** 30;
const access = (/** @type {boolean} */ readOnly) => (readOnly ? 'Read-only' : 'Read and write');

/** The host and port to type on another machine. A server on all addresses is reachable like the console. @param {string} endpoint */
function address(endpoint) {
  const [, scheme, host, port] = /^(\w+):\/\/(.*?)(?::(\d+))?\/?$/.exec(endpoint) ?? [];
  return { scheme, port, host: ['0.0.0.0', '[::]'].includes(host) ? location.hostname : host };
}

/** The button that adds an item, or enables the module first. @param {Page} page @param {string} module @param {string} label @param {unknown} add */
function tools({ kit, me, endpoints, refresh }, module, label, add) {
  const enable = () => kit.form(`Enable ${label}?`, [kit.h('p', {}, `The ${label} server starts on all nodes.`)], 'Enable',
    async () => (await kit.loadConfig()).setModule(module, true).then(refresh));
  return me.may_manage_cluster && (endpoints[module] ? add : kit.button(`Enable ${label}`, enable));
}

/** @param {Page} page @param {string} label @param {string} [endpoint] */
function reachability({ kit: { h, notice }, me }, label, endpoint) {
  if (!endpoint) return h('p', { class: 'quiet' }, `${label} is off.`);
  return /^(127\.|\[::1\])/.test(address(endpoint).host)
    && notice('warn', `Other machines cannot connect, because ${label} listens only on loopback.`, me.may_manage_cluster && h('a', { href: '/settings?q=listen' }, 'Change the address'));
}

/** @param {Page} page */
async function smbCard(page) {
  const { ask, button, card, checkbox, cidText, confirmButton, field, form, get, h, notice, path, remove, picker, table } = page.kit;
  /** @type {{endpoint?: string, status?: string, next?: string, shares: SmbShare[]}} */
  const smb = page.endpoints.smb ? await get(path('smb', 'shares'), page.signal) : { shares: [] };
  const add = () => form('New SMB share', [
    picker('Bucket', 'bucket', page.buckets), field('Share name', 'name', {}, 'Defaults to the name of the bucket.'),
    checkbox('Read-only', 'read_only'), checkbox('Offer it to Time Machine', 'time_machine'),
  ], 'Share', async (/** @type {Values} */ { bucket, name, read_only, time_machine }) => {
    if (smb.shares.some((share) => share.bucket === bucket)) throw new Error(`${bucket} is already shared. Remove that share first.`);
    await ask('PUT', path('smb', 'shares', bucket), { body: { name: name || null, read_only: Boolean(read_only), time_machine: Boolean(time_machine) } });
    await page.refresh();
  });
  const { host, port = '445' } = address(smb.endpoint ?? '');
  const rows = smb.shares.map(({ name, bucket, read_only, time_machine }) => [
    name === bucket ? name : `${name} (${bucket})`, `${access(read_only)}${time_machine ? ', Time Machine' : ''}`,
    cidText(`smb://${host}${port === '445' ? '' : `:${port}`}/${encodeURIComponent(name)}`, `address of ${name}`),
    port === '445' ? cidText(`\\\\${host}\\${name}`, `Windows path of ${name}`) : 'Needs port 445',
    confirmButton('Remove', `share ${name}`, 'Its clients are disconnected. The files stay in the bucket.',
      () => remove(path('smb', 'shares', bucket)).then(page.refresh))]);
  return card('SMB shares', tools(page, 'smb', 'SMB', button('New share', add)), h('div', { class: 'stack' },
    reachability(page, 'SMB', smb.endpoint), smb.next && notice('bad', `${smb.status}. Next step: ${smb.next}`),
    rows.length ? table(['Share', 'Access', 'macOS and Linux', 'Windows', 'Actions'], rows) : h('p', {}, 'No bucket is shared over SMB.'),
    smb.endpoint && h('p', { class: 'quiet' }, 'Users sign in with their name, and the SMB password that they set on their Account page.')));
}

/** @param {Page} page */
async function nfsCard(page) {
  const { ask, button, card, checkbox, cidText, confirmButton, field, form, get, h, notice, path, query, remove, picker, table, words } = page.kit;
  /** @type {{endpoint?: string, locks?: boolean, exports: Export[]}} */
  const { endpoint, locks, exports } = page.endpoints.nfs ? await get(path('exports'), page.signal) : { exports: [] };
  const add = () => form('New NFS export', [
    picker('Bucket', 'bucket', page.buckets),
    field('Allowed networks', 'allow', { required: true, placeholder: '192.168.1.0/24' }, 'Addresses or networks, separated by commas.'),
    checkbox('Read-only', 'read_only'), checkbox('Trust the root user of clients', 'no_root_squash'),
    notice('warn', 'NFS has no passwords. Every machine in these networks can open the whole bucket, including any private folders.'),
  ], 'Export', async (/** @type {Values} */ { bucket, allow, read_only, no_root_squash }) => {
    await ask('PUT', path('exports', bucket), { body: { allow: words(allow), read_only: Boolean(read_only), no_root_squash: Boolean(no_root_squash) } });
    await page.refresh();
  });
  const { host, port } = address(endpoint ?? '');
  const rows = exports.flatMap(({ bucket, rules }) => rules.map(({ network, read_only, root_squash }) => [
    bucket, network, `${access(read_only)}${root_squash ? '' : ', trusts root'}`,
    cidText(`mount -t nfs -o vers=3,tcp,${locks ? '' : 'nolock,'}nosuid,nodev,port=${port},mountport=${port} ${host}:/${bucket} /mnt`, `mount command of ${bucket}`),
    confirmButton('Remove', `export of ${bucket} to ${network}`, 'Its clients lose access. The files stay in the bucket.',
      () => remove(path('exports', bucket) + query({ allow: network })).then(page.refresh))]));
  return card('NFS exports', tools(page, 'nfs', 'NFS', button('New export', add)), h('div', { class: 'stack' }, reachability(page, 'NFS', endpoint),
    rows.length ? table(['Bucket', 'Network', 'Access', 'Command', 'Actions'], rows) : h('p', {}, 'No bucket is exported.')));
}

/** @param {Page} page */
function webdavCard(page) {
  const { card, cidText, h } = page.kit;
  const endpoint = page.endpoints.webdav;
  const { scheme, host, port } = address(endpoint ?? '');
  return card('WebDAV', tools(page, 'webdav', 'WebDAV', null), h('div', { class: 'stack' }, reachability(page, 'WebDAV', endpoint),
    endpoint && [cidText(`${scheme}://${host}:${port}/`, 'WebDAV address'), h('p', { class: 'quiet' }, 'Each bucket is a folder. Users sign in with an access key and its secret.')]));
}

/** @typedef {{bucket: string, prefix?: string, limits?: Quota['limits']}} QuotaTarget The prefix `*` stands for each home. */

/** @param {Page} page @param {QuotaTarget} target @param {object} limits */
async function saveQuota({ kit: { ask, path }, refresh }, { bucket, prefix }, limits) {
  if (prefix) await ask('PUT', path('quotas', bucket, 'folders'), { body: { prefix, limits } });
  else await ask('PUT', path('quotas', bucket), { body: limits });
  await refresh();
}

/** @param {Page} page @param {QuotaTarget} [quota] */
function editQuota(page, quota) {
  const { field, form, picker } = page.kit;
  const isDefault = quota?.prefix === '*';
  const limits = quota?.limits;
  const hint = 'A quota includes noncurrent versions and unfinished uploads, and also limits future history to this size. ';
  form(isDefault ? 'Limit each home' : 'Set a quota', [
    !isDefault && picker('Bucket', 'bucket', quota ? [quota.bucket] : page.buckets, quota?.bucket),
    !isDefault && field('Folder (optional)', 'folder', { value: quota?.prefix, readOnly: Boolean(quota) }, 'For a home, enter the bucket home and the user’s name.'),
    field('Size limit in GiB', 'size', { type: 'number', min: 0, step: 'any', value: typeof limits?.bytes === 'number' ? limits.bytes / GIB : '' }, `${hint}Empty sets no limit.`),
    field('File limit', 'objects', { type: 'number', min: 0, value: limits?.objects }, 'Empty sets no limit.'),
  ], 'Save', (/** @type {Values} */ { bucket, folder, size, objects }) => {
    const target = quota ?? { bucket, prefix: folder.replace(/[^/]$/, '$&/') };
    return saveQuota(page, target, { bytes: size ? Math.round(Number(size) * GIB) : null, objects: objects ? Number(objects) : null });
  });
}

/** @param {Page} page */
async function quotaCard(page) {
  const { kit, me, signal, buckets } = page;
  const { button, bytes, card, confirmButton, count, get, h, path, rowActions, table } = kit;
  /** @type {{quotas: Quota[], folders?: Quota[], home_default?: Quota['limits']}} */
  const { quotas, folders = [], home_default: homeDefault } = await get(path('quotas'), signal);
  const rows = [...quotas, ...folders].map((quota) => {
    const { bucket, prefix, limits } = quota;
    const name = prefix ? `${bucket}/${prefix}` : bucket;
    const consequence = prefix ? 'The bucket’s quota and the limit for each home still apply.' : 'The bucket can then grow without a limit.';
    return [quota.is_default ? `${name} (default)` : name, `${bytes(quota.used_bytes)}${limits.bytes === null ? '' : ` of ${bytes(limits.bytes)}`}`,
      quota.upload_bytes ? bytes(quota.upload_bytes) : '',
      `${count(quota.used_objects)}${limits.objects === null ? '' : ` of ${count(limits.objects)}`}`,
      me.may_operate && rowActions(button('Edit', () => editQuota(page, quota), `quota of ${name}`),
        !quota.is_default && confirmButton('Remove', `quota of ${name}`, consequence, () => saveQuota(page, quota, {})))];
  });
  const tools = [
    buckets.includes('home') && button('Limit each home', () => editQuota(page, { bucket: 'home', prefix: '*', limits: homeDefault })),
    button('Set quota', () => editQuota(page)),
  ];
  return card('Quotas', me.may_operate && tools,
    rows.length ? table(['Bucket or folder', 'Size', 'Unfinished uploads', 'Files', 'Actions'], rows) : h('p', {}, 'No bucket or folder has a quota.'));
}

/** @param {PageContext} context */
export default async function shares(context) {
  const { root, signal, kit: { bucketNames, get, h, path, put } } = context;
  const [{ endpoints }, buckets] = await Promise.all([get(path('files'), signal), bucketNames()]);
  /** @type {Page} */
  const page = { ...context, endpoints, buckets, refresh: () => shares(context) };
  // Other tenants have neither SMB nor NFS.
  const servers = context.me.may_manage_cluster ? [smbCard(page), nfsCard(page)] : [];
  put(root, h('h1', {}, 'Network shares'), await Promise.all([...servers, webdavCard(page), quotaCard(page)]));
}
