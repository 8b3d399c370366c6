// @ts-check
// The console page for tenants, their usage, and the rotation of keys.

/** @typedef {Record<'bytes' | 'objects' | 'buckets', number | null>} Limits */
/** @typedef {{name: string, available: boolean, limits: Limits, used_bytes: number, used_objects: number, used_buckets: number, users: number, rotated: string | null}} Tenant */

const GIB = 2 ** 30;

/** @param {import('../../../operations/web/assets/js/kit.js').PageContext} context */
export default async function render(context) {
  const { root, signal, me, kit } = context;
  const { ago, ask, button, bytes, card, confirmButton, count, field, form, get, h, path, post, put, query, remove, showKey, table } = kit;
  /** @type {{tenants: Tenant[]}} */
  const { tenants } = await get(path('tenants'), signal);

  const edit = (/** @type {Tenant | undefined} */ tenant) => form(tenant ? `Quota of ${tenant.name}` : 'New tenant', [
    !tenant && field('Tenant name', 'name', { required: true, spellcheck: false }, 'Lowercase letters, digits and hyphens.'),
    field('Size in GiB', 'size', { type: 'number', min: 0, step: 'any', value: tenant?.limits.bytes && tenant.limits.bytes / GIB }, 'An empty field is unlimited.'),
    field('Objects', 'objects', { type: 'number', min: 0, value: tenant?.limits.objects }),
    field('Buckets', 'buckets', { type: 'number', min: 0, value: tenant?.limits.buckets }),
  ], 'Save', async (/** @type {Record<string, string>} */ { name, size, objects, buckets }) => {
    const limit = (/** @type {string} */ text, unit = 1) => (text ? Math.round(Number(text) * unit) : null);
    await ask(tenant ? 'PUT' : 'POST', path('tenants', tenant?.name ?? name), { body: { bytes: limit(size, GIB), objects: limit(objects), buckets: limit(buckets) } });
    await render(context);
  });
  const destroy = (/** @type {string} */ name) => form(`Delete tenant ${name}?`, [
    h('p', {}, 'Its users, keys and data are destroyed. This cannot be undone.'),
    field('Type its name to confirm', 'name', { required: true }),
  ], 'Delete', async (/** @type {{name: string}} */ values) => {
    if (values.name !== name) throw new Error('the name differs');
    await remove(path('tenants', name) + query({ with_data: true }));
    await render(context);
  }, true);

  /** @type {(used: number, limit: number | null, show: (amount: number) => string) => string} */
  const usage = (used, limit, show) => show(used) + (limit === null ? '' : ` of ${show(limit)}`);
  const rows = tenants.map((tenant) => {
    const { name, limits } = tenant;
    const links = Object.entries({ identity: 'Users', keys: 'Keys', secrets: 'Secrets', audit: 'Audit' });
    return [
      name, tenant.available ? usage(tenant.used_bytes, limits.bytes, bytes) : 'unavailable', usage(tenant.used_objects, limits.objects, count), usage(tenant.used_buckets, limits.buckets, count), tenant.users,
      h('div', { class: 'row' },
        links.map(([page, text]) => h('a', { href: `/${page}${query({ tenant: name })}`, 'aria-label': `${text} of ${name}` }, text)),
        me.may_manage_cluster && name !== 'main' && [button('Quota', () => edit(tenant), `of ${name}`), button('Delete', () => destroy(name), name)]),
    ];
  });
  const rotate = confirmButton('Rotate', 'keys', 'The root credential is replaced, and everyone must sign in again. Take a new backup afterwards.', async () => {
    showKey('New root credential', await post(path('access', 'rotate')));
  });
  const { rotated } = tenants[0];
  put(root, h('h1', {}, 'Tenants'),
    card('Usage', me.may_manage_cluster && button('New tenant', () => edit(undefined)), table(['Tenant', 'Size', 'Objects', 'Buckets', 'Users', 'Actions'], rows)),
    me.may_manage_cluster && card('Encryption keys', rotate, h('p', {}, `Rotate them after removing a node that you cannot erase. Last rotation: ${rotated ? ago(rotated) : 'never'}.`)));
}
