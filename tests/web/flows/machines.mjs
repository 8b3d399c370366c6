// Creates and deletes a virtual machine, and manages a volume.

import { flow, given, inspect, navigate, signIn } from './flow.mjs';

const { origin, password, image } = given;

await flow('machines', async (open) => {
  const page = await open(origin);
  const press = (name) => page.getByRole('button', { name, exact: true }).click();
  const see = (text) => page.locator('main').getByText(text).first().waitFor({ timeout: 120000 });
  async function submit(verb, values = {}) {
    const dialog = page.getByRole('dialog');
    for (const [label, value] of Object.entries(values)) {
      await (value === true ? dialog.getByLabel(label).check() : dialog.getByLabel(label).fill(value));
    }
    await dialog.getByRole('button', { name: verb, exact: true }).click();
    await dialog.waitFor({ state: 'detached', timeout: 120000 });
  }

  await signIn(page, origin, 'boss', password);
  await navigate(page, 'Virtual machines');
  await page.getByRole('link', { name: 'Create a machine' }).click();
  await page.getByLabel('Name', { exact: true }).fill('tiny');
  await page.getByLabel('Image URL').fill(image);
  await page.getByLabel('Memory (MiB)').fill('32');
  await press('Create');
  await see('not a public address');
  await inspect(page, 'vms-create');
  await page.getByLabel('Allow an address on a private network').check();
  await press('Create');
  await see('State: running');
  await page.getByRole('log', { name: 'Log' }).getByText('ok').waitFor();
  await press('Shut down tiny');
  await submit('Shut down');

  await navigate(page, 'Volumes');
  await press('Create volume');
  await submit('Create', { Name: 'notes', Size: '1' });
  await press('Snapshot notes');
  await submit('Take snapshot', { 'Snapshot name': 'first' });
  await press('Resize notes');
  await submit('Resize', { Size: '2' });
  await see(/^2(\.0+)? GiB$/);
  await inspect(page, 'volumes');
  await press('Roll back to first');
  await submit('Roll back to');
  await press('Clone first');
  await submit('Clone', { 'New volume': 'copy' });
  await press('Delete notes');
  // The rollback has saved the state that it replaced.
  await submit('Delete', { 'Also delete its 2 snapshots': true });

  await navigate(page, 'Virtual machines');
  await page.getByRole('link', { name: 'tiny' }).click();
  await see('State: stopped');
  await press('Start');
  await see('State: running');
  await press('Delete tiny');
  await submit('Delete', { 'Also delete its disk': true });
  await see('Nothing here yet');
});
