// oidc-provider, with the URL layout and claims that authentik documents. Any login name signs in; `NAME+GROUP` has that group.
// Arguments: the port, the redirect URI, and a file with the private RSA key.
import { createPrivateKey } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import Provider from 'oidc-provider';

const [port, redirectUri, keyFile] = process.argv.slice(2);
const SLUG = '/application/o/stead';

const provider = new Provider(`http://127.0.0.1:${port}${SLUG}/`, {
  clients: [{
    client_id: 'stead',
    client_secret: 'client secret:+%',
    redirect_uris: [redirectUri],
    grant_types: ['authorization_code', 'urn:ietf:params:oauth:grant-type:device_code'],
  }],
  jwks: { keys: [{ ...createPrivateKey(readFileSync(keyFile)).export({ format: 'jwk' }), kid: 'first' }] },
  cookies: { keys: ['test'] },
  claims: { profile: ['preferred_username', 'name', 'groups'], email: ['email', 'email_verified'] },
  conformIdTokenClaims: process.env.GROUPS_IN_USERINFO === '1',
  features: { deviceFlow: { enabled: true } },
  routes: {
    authorization: '/application/o/authorize',
    token: '/application/o/token/',
    userinfo: '/application/o/userinfo/',
    device_authorization: '/application/o/device/',
    code_verification: '/device',
    jwks: `${SLUG}/jwks/`,
    end_session: `${SLUG}/end-session`,
  },
  findAccount(_, id) {
    const [name, ...groups] = id.split('+');
    return { accountId: id, claims: () => ({ sub: id, preferred_username: name, name, groups, email: `${name}@example.org`, email_verified: true }) };
  },
});

// Discovery is below the issuer, and the other endpoints are not.
const handle = provider.callback();
createServer((request, response) => {
  request.originalUrl = request.url = request.url.replace(`${SLUG}/.well-known`, '/.well-known');
  request.baseUrl = '';
  handle(request, response);
}).listen(port, '127.0.0.1');
