// A first start in the browser. Prints the result of `setUp` as JSON.

import { flow, given, inspect, navigate } from './flow.mjs';
import { setUp } from './setup-steps.mjs';

await flow('setup', async (open) => {
  const page = await open(`https://${new URL(given.link).host}`);
  const result = await setUp(page, given, (name) => inspect(page, name));

  await navigate(page, 'Set-up');
  await page.getByText('Change', { exact: true }).click();
  await page.getByLabel('Cluster name').fill('not a name');
  await page.getByRole('button', { name: 'Save and continue' }).click();
  await page.getByRole('alert').getByText('must be a host name').waitFor();
  console.log(JSON.stringify(result));
});
