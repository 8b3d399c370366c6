// The upgrade page, on a single node. tests/cluster/operations/test_upgrade.py provides a broken and a good package,
// and test_upgrade_channel.py the version in a channel.

import { flow, given, inspect, signIn } from './flow.mjs';

const press = (scope, name) => scope.getByRole('button', { name, exact: true }).click();

async function submit(dialog, file, signature) {
  await dialog.getByLabel('Packages', { exact: true }).setInputFiles(file);
  await dialog.getByLabel('Signatures', { exact: true }).setInputFiles(signature);
  await start(dialog);
}

async function start(dialog) {
  await dialog.getByLabel('Soak time in seconds').fill('1');
  await dialog.getByLabel('Allow downtime').check();
  await press(dialog, 'Start upgrade');
}

await flow('upgrade', async (open) => {
  const page = await open(given.origin);
  const dialog = page.getByRole('dialog');
  await signIn(page, given.origin, 'boss', given.password);
  await page.goto(`${given.origin}/upgrade`);
  if (given.version) {
    await press(page, 'Check for releases');
    await page.getByText(`Stead ${given.version} is available.`).waitFor();
    await inspect(page, 'upgrade-channel');
    await press(page, 'Install');
    await start(dialog);
    await page.getByText('1 of 1 nodes upgraded').waitFor({ timeout: 120000 });
    return;
  }
  await press(page, 'Upgrade');
  await submit(dialog, given.broken, `${given.good}.sig`);
  await dialog.getByText('is not signed').waitFor();
  await submit(dialog, given.broken, `${given.broken}.sig`);
  await page.getByText('Halted', { exact: true }).waitFor({ timeout: 120000 });
  await inspect(page, 'upgrade');
  await press(page, 'Dismiss failure');
  await page.getByText('Cancelled', { exact: true }).waitFor();
  await press(page, 'Upgrade');
  await submit(dialog, given.good, `${given.good}.sig`);
  await page.getByText('1 of 1 nodes upgraded').waitFor({ timeout: 120000 });
});
