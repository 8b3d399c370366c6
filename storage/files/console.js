// @ts-check
// The console page that shows how buckets are shared as files, and their quotas.

/** @typedef {{network: string, read_only: boolean, root_squash: boolean}} Rule */
/** @typedef {{name: string, bucket: string, read_only: boolean, time_machine: boolean}} SmbShare */
/** @typedef {{bucket: string, limits: {bytes: number | null, objects: number | null}, used_bytes: number, used_objects: number}} Quota */

/** @param {import('../../operations/web/assets/js/kit.js').PageContext} context */
export default async function shares({ root, signal, kit }) {
  const { bytes, card, count, empty, get, h, path, put, table } = kit;
  /** @type {{endpoints: Record<string, string>}} */
  const { endpoints } = await get(path('files'), signal);
  /** @type {{exports: {bucket: string, rules: Rule[]}[]}} */
  const { exports } = endpoints.nfs ? await get(path('exports'), signal) : { exports: [] };
  /** @type {{endpoint?: string, status?: string, shares: SmbShare[]}} */
  const smb = endpoints.smb ? await get(path('smb', 'shares'), signal) : { shares: [] };
  /** @type {{quotas: Quota[]}} */
  const { quotas } = await get(path('quotas'), signal);
  const hint = (/** @type {string} */ command) => h('p', {}, 'Run ', h('code', {}, command), '.');
  const protocols = [
    ['SMB', smb.endpoint ? `${smb.endpoint} (${smb.status})` : 'Off', 'stead up --enable smb'],
    ['WebDAV', endpoints.webdav ?? 'Off', 'stead up --enable webdav'],
    ['NFS', endpoints.nfs ?? 'Off', 'stead up --enable nfs'],
    ['FUSE', 'Through the API', 'stead mount BUCKET DIR'],
  ].map(([name, address, command]) => [name, address, h('code', {}, command)]);
  const rules = exports.flatMap(({ bucket, rules: list }) =>
    list.map((rule) => [bucket, rule.network, rule.read_only ? 'Read-only' : 'Read and write', rule.root_squash ? 'Squashed' : 'Trusted']));
  const shared = smb.shares.map((share) =>
    [share.name, share.bucket, share.read_only ? 'Read-only' : 'Read and write', share.time_machine ? 'Yes' : 'No']);
  const usage = quotas.map(({ bucket, limits, used_bytes: size, used_objects: objects }) =>
    [bucket, bytes(size), limits.bytes === null ? 'None' : bytes(limits.bytes), count(objects), limits.objects === null ? 'None' : count(limits.objects)]);
  put(
    root,
    h('h1', {}, 'Shares'),
    card('Protocols', null, table(['Protocol', 'Address', 'Command'], protocols)),
    card('SMB shares', null, shared.length
      ? table(['Share', 'Bucket', 'Access', 'Time Machine'], shared)
      : empty('share', 'No bucket is shared over SMB', hint('stead smb add BUCKET'))),
    card('NFS exports', null, rules.length
      ? table(['Bucket', 'Network', 'Access', 'Root'], rules)
      : empty('share', 'No bucket is exported', hint('stead export add BUCKET --allow CIDR'))),
    card('Quotas', null, usage.length
      ? table(['Bucket', 'Size', 'Size limit', 'Objects', 'Object limit'], usage)
      : empty('folder', 'No bucket has a quota', hint('stead quota set BUCKET --size SIZE'))),
  );
}
