// Usage: solid.mjs POD ISSUER_PORT. Runs an OpenID provider with WebID profiles, and uses the pod with Inrupt's client.
import assert from 'node:assert/strict';
import { createHash, generateKeyPairSync, randomUUID } from 'node:crypto';
import { createServer } from 'node:http';
import * as solid from '@inrupt/solid-client';
import { SignJWT, decodeJwt } from 'jose';
import Provider from 'oidc-provider';

const [pod, port] = process.argv.slice(2);
const issuer = `http://127.0.0.1:${port}`;
const webId = (name) => `${issuer}/profiles/${name}#me`;
const newKey = () => generateKeyPairSync('ec', { namedCurve: 'P-256' });
const issuerKey = newKey().privateKey;
const client = (name) => ({ client_id: name, client_secret: name, grant_types: ['client_credentials'], redirect_uris: [], response_types: [], id_token_signed_response_alg: 'ES256' });
const provider = new Provider(issuer, {
  clients: ['owner', 'guest', 'impostor'].map(client),
  jwks: { keys: [issuerKey.export({ format: 'jwk' })] },
  extraTokenClaims: (_, token) => ({ webid: webId(token.clientId) }),
  features: {
    clientCredentials: { enabled: true },
    dPoP: { enabled: true },
    resourceIndicators: {
      defaultResource: () => 'https://solid.example',
      getResourceServerInfo: () => ({ scope: '', audience: 'solid', accessTokenFormat: 'jwt', jwt: { sign: { alg: 'ES256' } } }),
    },
  },
}).callback();
const requested = [];
const server = createServer((request, response) => {
  requested.push(request.url);
  if (!request.url.startsWith('/profiles/')) return provider(request, response);
  const trusted = request.url.endsWith('impostor') ? 'https://elsewhere.example' : issuer;
  return response.setHeader('content-type', 'text/turtle').end(`<#me> <http://www.w3.org/ns/solid/terms#oidcIssuer> <${trusted}>.`);
}).listen(port, '127.0.0.1');

const prove = (key, htm, htu, claims = {}) => new SignJWT({ htm, htu, jti: randomUUID(), iat: Math.floor(Date.now() / 1000), ...claims })
  .setProtectedHeader({ alg: 'ES256', typ: 'dpop+jwt', jwk: key.publicKey.export({ format: 'jwk' }) }).sign(key.privateKey);

async function signIn(name) {
  const key = newKey();
  const headers = { authorization: `Basic ${btoa(`${name}:${name}`)}`, dpop: await prove(key, 'POST', `${issuer}/token`) };
  const { access_token: token } = await (await fetch(`${issuer}/token`, { method: 'POST', headers, body: new URLSearchParams({ grant_type: 'client_credentials' }) })).json();
  const ath = createHash('sha256').update(token).digest('base64url');
  const signed = async (url, init = {}) => {
    const own = { ...Object.fromEntries(new Headers(init.headers)), authorization: `DPoP ${token}`, dpop: await prove(key, init.method ?? 'GET', url, { ath }) };
    return fetch(url, { ...init, headers: own });
  };
  return { key, token, fetch: signed };
}

const [owner, guest, impostor, anonymous] = [await signIn('owner'), await signIn('guest'), await signIn('impostor'), { fetch }];
const status = async (who, method, url, body, type = 'text/turtle', headers = {}) => (await who.fetch(url, { method, ...(body && { body }), headers: { 'content-type': type, ...headers } })).status;
const NAME = 'http://schema.org/name';
const list = `${pod}notes/shopping%20list`;
const names = async (who) => solid.getStringNoLocaleAll(solid.getThing(await solid.getSolidDataset(list, who), `${list}#it`), NAME).sort();

// Datasets, files and containers.
const thing = solid.buildThing({ name: 'it' }).addStringNoLocale(NAME, 'milk } "and" #eggs').build();
await solid.saveSolidDatasetAt(list, solid.setThing(solid.createSolidDataset(), thing), owner);
const dataset = await solid.getSolidDataset(list, owner);
await solid.saveSolidDatasetAt(list, solid.setThing(dataset, solid.setStringNoLocale(solid.getThing(dataset, `${list}#it`), NAME, 'bread')), owner);
assert.deepEqual(await names(owner), ['bread']);
const [json] = await (await owner.fetch(list, { headers: { accept: 'application/ld+json' } })).json();
assert.deepEqual(json, { '@id': `${list}#it`, [NAME]: [{ '@value': 'bread' }] });
assert.equal(await status(owner, 'PUT', `${pod}card`, JSON.stringify({ '@id': '#it', [NAME]: 'card' }), 'application/ld+json'), 201);
assert.equal(solid.getStringNoLocale(solid.getThing(await solid.getSolidDataset(`${pod}card`, owner), `${pod}card#it`), NAME), 'card');
await solid.createContainerAt(`${pod}inbox/`, owner);
const file = await solid.saveFileInContainer(`${pod}notes/`, new Blob([new Uint8Array([0, 255])], { type: 'image/png' }), { slug: 'a.png', ...owner });
assert.deepEqual(new Uint8Array(await (await solid.getFile(solid.getSourceUrl(file), owner)).arrayBuffer()), new Uint8Array([0, 255]));
const members = async (url) => solid.getContainedResourceUrlAll(await solid.getSolidDataset(url, owner)).sort();
assert.deepEqual(await members(`${pod}notes/`), [`${pod}notes/a.png`, list]);
assert.equal((await (await owner.fetch(pod, { headers: { accept: 'application/ld+json' } })).json())[0]['http://www.w3.org/ns/ldp#contains'].length, 4);
assert.equal(await (await solid.getFile(`${pod}from-s3.txt`, owner)).text(), 'S3');

// N3 Patch, with concurrent writers.
const patch = (who, clauses) => status(who, 'PATCH', list, `@prefix solid: <http://www.w3.org/ns/solid/terms#>. _:p a solid:InsertDeletePatch; ${clauses}.`, 'text/n3');
assert.equal(await patch(owner, `solid:where { ?it <${NAME}> "bread" }; solid:deletes { ?it <${NAME}> "bread" }; solid:inserts { ?it <${NAME}> "0" }`), 204);
assert.deepEqual(await Promise.all([1, 2, 3, 4].map((number) => patch(owner, `solid:inserts { <#it> <${NAME}> "${number}" }`))), [204, 204, 204, 204]);
assert.equal(await patch(owner, `solid:where { ?it <${NAME}> ?any }`), 409);
assert.equal(await patch(owner, `solid:deletes { <#it> <${NAME}> "absent" }; solid:inserts { <#it> <${NAME}> "never" }`), 409);
assert.equal(await patch(owner, `solid:inserts { ?unbound <${NAME}> 1 }`), 422);
assert.equal(await status(owner, 'PUT', list, '<broken'), 400);
assert.equal(await status(owner, 'PUT', list, '<a> <b> <c>.', 'text/turtle', { 'if-match': '"stale"' }), 412);
assert.equal(await status(owner, 'PUT', `${pod}notes`, '<a> <b> <c>.'), 409);
assert.equal(await status(owner, 'DELETE', `${pod}notes/`), 409);
assert.deepEqual(await names(owner), ['0', '1', '2', '3', '4']);

// Web Access Control.
assert.deepEqual([await status(anonymous, 'GET', list), await status(guest, 'GET', list), await status(guest, 'GET', `${pod}absent`)], [401, 403, 403]);
const share = async (url, change) => {
  const resource = await solid.getResourceInfoWithAcl(url, owner);
  await solid.saveAclFor(resource, change(solid.getResourceAcl(resource) ?? solid.createAclFromFallbackAcl(resource)), owner);
};
const modes = (...granted) => ({ read: false, append: false, write: false, control: false, ...Object.fromEntries(granted.map((mode) => [mode, true])) });
await share(`${pod}notes/`, (acl) => solid.setAgentDefaultAccess(acl, webId('guest'), modes('read')));
await share(`${pod}inbox/`, (acl) => solid.setPublicResourceAccess(acl, modes('append')));
assert.equal((await names(guest)).length, 5);
assert.deepEqual(solid.getEffectiveAccess(await solid.getResourceInfo(list, guest)).user, { read: true, append: false, write: false });
const denied = [['GET', `${pod}notes/`], ['GET', `${pod}notes/.acl`], ['PUT', `${list}.acl`, '<a> <b> <c>.'], ['PUT', list, '<a> <b> <c>.'], ['DELETE', list]];
assert.deepEqual(await Promise.all(denied.map((request) => status(guest, ...request))), denied.map(() => 403));
assert.equal(await patch(guest, `solid:inserts { <#it> <${NAME}> "x" }`), 403);
assert.equal(await status(anonymous, 'POST', `${pod}inbox/`, '<a> <b> <c>.', 'text/turtle', { slug: '.acl' }), 201);
assert.equal(await status(anonymous, 'GET', (await members(`${pod}inbox/`))[0]), 401);
await status(owner, 'PUT', `${pod}groups`, `<#friends> <http://www.w3.org/2006/vcard/ns#hasMember> <${webId('guest')}>.`);
await share(`${pod}card`, (acl) => solid.setGroupResourceAccess(acl, `${pod}groups#friends`, modes('read')));
assert.equal(await status(guest, 'GET', `${pod}card`), 200);
await solid.deleteSolidDataset(`${pod}card`, owner);
assert.equal(await status(owner, 'GET', `${pod}card.acl`), 404);

// ActivityStreams notifications.
const AS = 'https://www.w3.org/ns/activitystreams';
const [ACTIVITY, JSON_LD, TURTLE] = ['application/activity+json', 'application/ld+json', 'text/turtle'];
const notify = (type, document) => fetch(`${pod}inbox/`, { method: 'POST', headers: { 'content-type': type }, body: JSON.stringify(document) });
const read = (url, accept, headers = {}) => owner.fetch(url, { headers: { accept, ...headers } });
const activity = {
  id: 'https://social.example/1',
  type: 'Create',
  actor: 'https://social.example/ana',
  published: '2026-01-02T03:04:05Z',
  undefinedTerm: { kept: true },
  object: { id: 'https://social.example/2', type: ['Note', 'UndefinedType'], inReplyTo: null, contentMap: { de: 'Grüße' }, to: ['as:Public'] },
};
const toot = { toot: 'http://joinmastodon.org/ns#', sensitive: 'as:sensitive', focalPoint: { '@container': '@list', '@id': 'toot:focalPoint' } };
const signature = { type: 'RsaSignature2017', creator: 'https://social.example/ana#main-key', signatureValue: 'c2ln' };
const review = { type: ['Create', 'coar-notify:ReviewAction'] };
const notifications = [
  [JSON_LD, { ...activity, '@context': AS }],
  [`${JSON_LD}; profile="${AS}"`, { '@context': [AS, { '@language': 'en' }], ...activity }],
  [`${JSON_LD}; profile="${AS}"`, activity],
  [ACTIVITY, activity],
  [`${ACTIVITY}; charset=utf-8`, { '@context': [AS, 'https://w3id.org/security/v1', toot], ...activity, signature, focalPoint: [0.5, 0] }, 'https://w3id.org/security#signatureValue'],
  [JSON_LD, { '@context': [AS, 'https://coar-notify.net'], ...activity, ...review }, 'http://coar-notify.net/specification/vocabulary/ReviewAction'],
  [JSON_LD, { '@context': ['https://purl.org/coar/notify', AS], ...activity, ...review }, 'http://purl.org/coar/notify_vocabulary/ReviewAction'],
];
for (const [type, document, iri = `${AS}#Create`] of notifications) {
  const response = await notify(type, document);
  assert.equal(response.status, 201, await response.text());
  const url = response.headers.get('location');
  const received = await solid.getSolidDataset(url, owner);
  const [create, note] = [activity.id, activity.object.id].map((id) => solid.getThing(received, id));
  assert.equal(solid.getUrl(create, `${AS}#actor`), activity.actor);
  assert.deepEqual(solid.getDatetime(create, `${AS}#published`), new Date(activity.published));
  assert.deepEqual([solid.getStringWithLocale(note, `${AS}#content`, 'de'), solid.getUrl(note, `${AS}#to`)], ['Grüße', `${AS}#Public`]);
  const [original, json, turtle] = await Promise.all(['*/*', JSON_LD, TURTLE].map((accept) => read(url, accept)));
  assert.deepEqual([original.headers.get('content-type'), await original.json()], [type, document]);
  assert.ok(json.headers.get('content-type').startsWith(JSON_LD) && (await turtle.text()).includes(`<${iri}>`));
  assert.deepEqual(await json.json(), type.startsWith(ACTIVITY) ? { '@context': AS, ...document } : document);
  assert.equal(new Set([original, json, turtle].map((own) => own.headers.get('etag'))).size, type.startsWith(ACTIVITY) ? 3 : 2);
}
const patched = (await notify(ACTIVITY, activity)).headers.get('location');
assert.equal(await status(owner, 'PATCH', patched, `INSERT DATA { <${activity.id}> <${NAME}> "read" }`, 'application/sparql-update'), 204);
assert.equal((await read(patched, '*/*')).headers.get('content-type'), JSON_LD);
assert.equal(solid.getUrl(solid.getThing(await solid.getSolidDataset(patched, owner), activity.id), `${AS}#actor`), activity.actor);
const inbox = await members(`${pod}inbox/`);
const remote = `${issuer}/context`;
for (const document of [{ '@context': [AS, remote] }, { '@context': AS, object: { '@context': { '@import': remote } } }]) {
  const response = await notify(ACTIVITY, document);
  const { detail } = await response.json();
  assert.ok(response.status === 400 && detail.includes(remote) && detail.includes('fetches no contexts'), detail);
}
assert.equal((await notify(ACTIVITY, [activity])).status, 400);
assert.equal((await notify(ACTIVITY, { items: Array(129).fill({ '@context': [AS, AS] }) })).status, 413);
assert.deepEqual([await members(`${pod}inbox/`), requested.includes('/context')], [inbox, false]);

// ETags of containers.
const box = `${pod}box/`;
const etag = async (url, accept = TURTLE) => (await read(url, accept)).headers.get('etag');
const send = (method, headers, url = box) => status(owner, method, url, method === 'POST' ? '<a> <b> <c>.' : null, TURTLE, headers);
assert.deepEqual([await send('PUT', { 'if-match': '*' }), await send('PUT', { 'if-none-match': '*' }), await send('PUT', { 'if-none-match': '*' })], [412, 201, 412]);
const [empty, emptyJson] = [await etag(box), await etag(box, JSON_LD)];
assert.match(empty, /^"[^"]+"$/);
for (const method of ['GET', 'HEAD']) {
  assert.deepEqual(await Promise.all([empty, `"other", W/${empty}`, '*', emptyJson].map((tag) => send(method, { 'if-none-match': tag }))), [304, 304, 304, 200]);
  assert.deepEqual(await Promise.all([empty, '*', `W/${empty}`, emptyJson].map((tag) => send(method, { 'if-match': tag }))), [200, 200, 412, 412]);
}
assert.equal((await read(box, TURTLE, { 'if-none-match': empty })).headers.get('etag'), empty);
assert.deepEqual([await send('POST', { 'if-none-match': empty }), await send('POST', { 'if-match': emptyJson, slug: 'one' })], [412, 201]);
const filled = await etag(box);
assert.deepEqual(await Promise.all(['GET', 'PUT', 'POST', 'DELETE'].map((method) => send(method, { 'if-match': empty }))), [412, 412, 412, 412]);
assert.deepEqual([await send('GET', { 'if-none-match': empty }), await send('PUT', { 'if-match': filled }), await send('DELETE', { 'if-match': filled })], [200, 409, 409]);
assert.equal(await status(owner, 'PUT', `${box}one`, '<d> <e> <f>.', TURTLE, { 'if-match': await etag(`${box}one`, JSON_LD) }), 204);
assert.deepEqual([await etag(box), await members(box)], [filled, [`${box}one`]]);
await solid.deleteFile(`${box}one`, owner);
const root = await etag(pod);
assert.deepEqual([await send('DELETE', { 'if-match': filled }), await send('DELETE', { 'if-none-match': empty }), await send('DELETE', { 'if-match': empty })], [412, 412, 204]);
assert.notEqual(await etag(pod), root);
assert.equal(await status(anonymous, 'POST', `${pod}inbox/`, '<a> <b> <c>.', TURTLE, { 'if-match': await etag(`${pod}inbox/`) }), 401);

// Tokens and proofs.
const present = (token, proof, scheme = 'DPoP') => status(anonymous, 'GET', list, null, 'text/turtle', { authorization: `${scheme} ${token}`, dpop: proof });
const forge = (claims, key = issuerKey) => new SignJWT({ ...decodeJwt(owner.token), ...claims }).setProtectedHeader({ alg: 'ES256' }).sign(key);
const fresh = (claims) => prove(owner.key, 'GET', list, claims);
const used = await fresh();
assert.deepEqual([await present(owner.token, used), await present(await forge({}), await fresh())], [200, 200]);
const refused = [
  [owner.token, used],
  [owner.token, await fresh(), 'Bearer'],
  [owner.token, await prove(guest.key, 'GET', list)],
  ...await Promise.all([{ htm: 'PUT' }, { htu: pod }, { iat: 1 }, { ath: 'other' }].map(async (claims) => [owner.token, await fresh(claims)])),
  ...await Promise.all([forge({ exp: 1 }), forge({ aud: 'other' }), forge({}, newKey().privateKey)].map(async (token) => [await token, await fresh()])),
  [`${Buffer.from('{"alg":"none"}').toString('base64url')}.${owner.token.split('.')[1]}.`, await fresh()],
];
assert.deepEqual(await Promise.all(refused.map((request) => present(...request))), refused.map(() => 401));
assert.equal(await status(impostor, 'POST', `${pod}inbox/`, '<a> <b> <c>.'), 401);
server.close();
server.closeAllConnections();
