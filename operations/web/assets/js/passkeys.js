// @ts-check
// WebAuthn calls, with binary values as the API takes them.

/** @param {string} text */
const decode = (text) => Uint8Array.from(atob(text.replaceAll('-', '+').replaceAll('_', '/')), (char) => char.charCodeAt(0));

/** @param {ArrayBuffer | null} bytes */
const encode = (bytes) => btoa(String.fromCharCode(...new Uint8Array(bytes ?? new ArrayBuffer(0)))).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');

/** @param {Error} error @returns {never} */
function explain(error) {
  if (error.name === 'SecurityError') throw new Error('passkeys need a host name, not an IP address');
  if (error.name === 'InvalidStateError') throw new Error('this device already has a passkey for the account');
  throw new Error(error.name === 'NotAllowedError' ? 'the passkey request was cancelled or timed out' : error.message);
}

/**
 * @param {string} challenge
 * @param {{id: string, name: string}} user
 * @param {string[]} registered The ids of the user's passkeys.
 */
export async function createPasskey(challenge, user, registered) {
  if (!isSecureContext) throw new Error('passkeys need HTTPS or localhost');
  const id = Uint8Array.from(user.id.match(/../g) ?? [], (pair) => parseInt(pair, 16));
  const credential = /** @type {PublicKeyCredential} */ (await navigator.credentials.create({
    publicKey: {
      challenge: new TextEncoder().encode(challenge),
      rp: { name: 'Stead' },
      user: { id, name: user.name, displayName: user.name },
      pubKeyCredParams: [-8, -7, -257].map((alg) => ({ type: 'public-key', alg })),
      excludeCredentials: registered.map((known) => ({ type: 'public-key', id: decode(known) })),
      authenticatorSelection: { residentKey: 'required', userVerification: 'required' },
    },
  }).catch(explain));
  const response = /** @type {AuthenticatorAttestationResponse} */ (credential.response);
  return {
    id: credential.id,
    client_data: encode(response.clientDataJSON),
    authenticator_data: encode(response.getAuthenticatorData()),
    public_key: encode(response.getPublicKey()),
    algorithm: response.getPublicKeyAlgorithm(),
  };
}

/** @param {string} challenge */
export async function usePasskey(challenge) {
  const request = navigator.credentials.get({ publicKey: { challenge: new TextEncoder().encode(challenge), userVerification: 'required' } });
  const credential = /** @type {PublicKeyCredential} */ (await request.catch(explain));
  const response = /** @type {AuthenticatorAssertionResponse} */ (credential.response);
  return {
    id: credential.id,
    client_data: encode(response.clientDataJSON),
    authenticator_data: encode(response.authenticatorData),
    signature: encode(response.signature),
    user: encode(response.userHandle),
  };
}
