// @ts-check
// The console page that stores and deletes secrets. It never shows a value.

/** @param {import('../../../operations/web/assets/js/kit.js').PageContext} context */
export default async function render(context) {
  const { root, signal, params, kit } = context;
  const { ago, ask, button, card, confirmButton, empty, field, form, get, h, path, put, query, table, textArea } = kit;
  const tenant = params.get('tenant');
  /** @type {{secrets: {name: string, updated: string}[]}} */
  const { secrets } = await get(path('secrets') + query({ tenant }), signal);
  /** @type {(method: string, name: string, body?: object) => Promise<void>} */
  const send = (method, name, body) => ask(method, path('secrets', name) + query({ tenant }), { body }).then(() => render(context));
  const edit = (existing = '') => form(existing ? `Replace ${existing}` : 'New secret', [
    !existing && field('Name', 'name', { required: true, spellcheck: false }), textArea('Value', 'value'),
  ], 'Save', async (/** @type {{name?: string, value: string}} */ { name, value }) => {
    if (secrets.some((secret) => secret.name === name)) throw new Error(`secret ${name} already exists`);
    await send('PUT', name ?? existing, { value });
  });
  const rows = secrets.map(({ name, updated }) => [name, ago(updated), h('div', { class: 'row tight' },
    button('Replace', () => edit(name), name), confirmButton('Delete', name, 'It moves to the trash, unless that is disabled.', () => send('DELETE', name)))]);
  put(root, h('h1', {}, 'Secrets', tenant && ` of ${tenant}`), card('Stored values', button('New secret', () => edit()), rows.length
    ? table(['Name', 'Updated', 'Actions'], rows)
    : empty('lock', 'No secrets', h('p', {}, 'Programs read them with ', h('code', {}, 'stead secret get'), '.'))));
}
