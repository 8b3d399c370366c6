// @ts-check
// The console page that lists new machines and approves their installation.

/** @typedef {import('../web/assets/js/kit.js').PageContext} PageContext */
/** @typedef {{device: string, serial: string, model: string, bytes: number, contents: string[]}} Disk */
/**
 * @typedef {{name: string, mac: string, state: string, detail: string | null, code: string | null, disks: Disk[],
 *   tpm: boolean, disk: string | null, encryption: string | null}} Machine
 */

const REFRESH_MS = 3000;
/** @type {Record<string, string>} */
const STATES = {
  listed: 'Not booted yet', waiting: 'Waiting for approval', installing: 'Installing', failed: 'Failed',
  interrupted: 'Interrupted; boot it again', installed: 'Installed; waiting for it to join', joined: 'Joined',
};

/** @param {PageContext} context @param {() => Promise<void>} refresh */
function add({ kit: { ask, field, form, path } }, refresh) {
  form('Add a machine', [
    field('Name', 'name', { required: true, maxLength: 63, spellcheck: false }, 'Its host name, such as shed.'),
    field('MAC address', 'mac', { required: true, spellcheck: false }, 'Of the port that it boots from. The firmware shows it.'),
    field('Services', 'enable', { spellcheck: false }, 'Optional, separated by commas, such as apps, ingress.'),
  ], 'Add', async (/** @type {Record<string, string>} */ { name, mac, enable }) => {
    await ask('PUT', path('netboot', 'machines', name.trim()), { body: { mac, enable: enable.split(/[\s,]+/).filter(Boolean) } });
    await refresh();
  });
}

/** @param {PageContext} context @param {Machine} machine */
function approve({ kit: { bytes, dialog, field, form, h, path, post, table, variants } }, machine) {
  const secret = { type: 'password', required: true, minLength: 12, autocomplete: 'new-password' };
  form(`Install ${machine.name}`, [
    h('p', {}, 'Check that the machine shows the code ', h('code', {}, machine.code), '.'),
    table(['Serial number', 'Model', 'Size', 'Contents'], machine.disks.map((disk) => [
      disk.serial || 'None', disk.model || disk.device, bytes(disk.bytes), disk.contents.join(', ') || 'No known file system'])),
    field('Serial number of the disk to erase', 'disk', { required: true, spellcheck: false }, 'Everything on that disk is lost.'),
    variants('Encryption', 'encryption', {
      ...(machine.tpm && { tpm: ['Unlock with the TPM', () => []] }),
      passphrase: ['Enter a passphrase at each boot', () => [field('Passphrase', 'passphrase', secret), field('Passphrase again', 'again', secret)]],
      none: ['None', () => []],
    }),
  ], 'Erase and install', async (/** @type {Record<string, string>} */ { disk, encryption, passphrase, again }) => {
    if (passphrase !== again) throw new Error('The passphrases differ.');
    const { recovery_key: key } = await post(path('netboot', 'approve'), { code: machine.code, disk, encryption, passphrase });
    if (!key) return;
    // The form's dialog closes first.
    setTimeout(() => dialog(`Recovery key of ${machine.name}`, h('div', { class: 'stack' },
      h('p', {}, h('strong', {}, 'This is shown only once.'), ' It unlocks the disk without the TPM or the passphrase. Keep it in a safe place.'),
      h('pre', { tabindex: '0' }, key))));
  }, true);
}

/** @param {PageContext} context */
export default async function render(context) {
  const { root, signal, kit: { button, card, confirmButton, empty, get, h, icon, path, put, remove, table } } = context;
  let shown = '';
  const row = (/** @type {Machine} */ machine) => [
    machine.name, machine.mac, machine.disk ?? '–', machine.encryption ?? '–',
    [STATES[machine.state] ?? machine.state, machine.detail].filter(Boolean).join(': '),
    h('div', { class: 'row' },
      ['waiting', 'failed'].includes(machine.state) && button('Install', () => approve(context, machine), machine.name),
      confirmButton('Remove', machine.name, 'It can no longer boot the installer. A node that has joined stays a member.',
        () => remove(path('netboot', 'machines', machine.name)).then(refresh))),
  ];
  async function refresh() {
    /** @type {{machines: Machine[], image_bytes: number | null}} */
    const status = await get(path('netboot'), signal);
    // Drawing an unchanged page would move the focus.
    if (shown === JSON.stringify(status)) return;
    shown = JSON.stringify(status);
    put(root, h('h1', {}, 'New machines'),
      h('p', { class: 'quiet' }, 'A listed machine boots the installer from the network or a USB stick, and waits until you choose its disk.'),
      !status.image_bytes && h('div', { class: 'note' }, icon('warn'),
        h('p', {}, h('strong', {}, 'There is no installer yet.'), ' Run ', h('code', {}, 'stead netboot image'), ' on a Debian host.')),
      card('Machines', button('Add a machine', () => add(context, refresh)), status.machines.length
        ? table(['Machine', 'MAC address', 'Disk', 'Encryption', 'State', 'Actions'], status.machines.map(row))
        : empty('cluster', 'No machines', h('p', {}, 'Add a machine by its MAC address.'))));
  }
  await refresh();
  const timer = setInterval(() => refresh().catch(() => {}), REFRESH_MS);
  signal.addEventListener('abort', () => clearInterval(timer));
}
