// Moves an app, or rolls it back. tests/cluster/compute/test_apps_safety.py prepares the cluster.

import { flow, given, navigate, signIn } from './flow.mjs';

await flow('app-actions', async (open) => {
  const page = await open(given.origin);
  const dialog = page.getByRole('dialog');
  await signIn(page, given.origin, 'boss', given.password);
  await navigate(page, 'Apps');
  await page.getByRole('link', { name: 'shop', exact: true }).click();
  if (given.action === 'move') {
    await page.getByRole('button', { name: 'Move', exact: true }).click();
    await dialog.getByLabel('Node').selectOption('second');
    await dialog.getByRole('button', { name: 'Move' }).click();
  } else {
    await page.getByRole('button', { name: 'Roll back shop' }).click();
    await dialog.getByText('stops using volume shop.second').waitFor();
    await dialog.getByRole('button', { name: 'Roll back' }).click();
  }
  await dialog.waitFor({ state: 'hidden' });
});
