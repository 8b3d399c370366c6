// Verifies a webhook with the reference library. Arguments: the secret, the body, and the headers as JSON.
import { Webhook } from 'standardwebhooks';

const [secret, body, headers] = process.argv.slice(2);
new Webhook(secret).verify(body, JSON.parse(headers));
