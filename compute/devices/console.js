// @ts-check
// The console page that lists the devices of all nodes.

/** @typedef {import('../../operations/web/assets/js/kit.js').PageContext} PageContext */
/** @typedef {{kind: string, name: string, service: string, node: string | null}} Holder */
/** @typedef {{id: string, kind: string, description: string, node: string, files: string[], shared: boolean, holder: Holder | null}} Device */

/** @type {Record<string, string>} */
const KINDS = { usb: 'USB', serial: 'Serial', gpu: 'GPU', audio: 'Audio' };

/** @param {Holder} holder */
const describe = ({ kind, name, node }) => `${kind} ${name}${node ? ` on ${node}` : ''}`;

/** @param {PageContext} context @returns {Promise<unknown>} */
export default async function render(context) {
  const { root, signal, kit: { attempt, button, card, empty, get, h, icon, path, put, table } } = context;
  /** @type {{devices: Device[], missing: {id: string, holder: Holder}[], unavailable_nodes: string[], usbip_problems: string[]}} */
  const { devices, missing, unavailable_nodes, usbip_problems } = await get(path('devices'), signal);
  const rows = devices.map((device) => [
    h('code', {}, device.id), KINDS[device.kind] ?? device.kind, device.description, device.node, device.files.join(', '),
    device.holder ? describe(device.holder) : (device.shared ? 'Shared' : 'Free'),
  ]);
  const notes = [
    ...unavailable_nodes.map((node) => `Node ${node} did not report its devices.`),
    ...usbip_problems.map((problem) => `USB/IP is unavailable: ${problem}.`),
  ];
  return put(root, h('h1', {}, 'Devices'),
    h('p', { class: 'quiet' }, 'Give a device to an app by its id, as in ', h('code', {}, 'devices: ["ID:/dev/ttyUSB0"]'), '.'),
    ...missing.map(({ id, holder }) => h('div', { class: 'note' }, icon('warn'), h('p', {}, h('code', {}, id), ` of ${describe(holder)} is missing.`))),
    card('All nodes', button('Refresh', () => attempt(() => render(context))),
      rows.length ? table(['ID', 'Kind', 'Description', 'Node', 'Files', 'Holder'], rows) : empty('cluster', 'No devices', h('p', {}, 'Plug a USB device into any node.')),
      ...notes.map((note) => h('p', { class: 'quiet' }, note))));
}
