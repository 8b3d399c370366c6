#!/bin/sh
# Runs the invoice workflow in a temporary n8n, for `stead process test process.yaml --worker ./start-n8n.sh`.
set -eu
export N8N_USER_FOLDER="$(mktemp -d)" N8N_LISTEN_ADDRESS=127.0.0.1 N8N_DIAGNOSTICS_ENABLED=false N8N_VERSION_NOTIFICATIONS_ENABLED=false
trap 'rm -rf "$N8N_USER_FOLDER"' EXIT
trap exit INT TERM
mkdir -p "$N8N_USER_FOLDER/.n8n/nodes/node_modules"
cp -r ../n8n "$N8N_USER_FOLDER/.n8n/nodes/node_modules/n8n-nodes-stead"
cat > "$N8N_USER_FOLDER/credentials.json" <<END
[{"id": "stead", "name": "Stead", "type": "steadApi",
  "data": {"server": "$STEAD_SERVER", "accessKey": "$STEAD_ACCESS_KEY", "secretKey": "$STEAD_SECRET_KEY"}}]
END
n8n import:credentials --input="$N8N_USER_FOLDER/credentials.json"
n8n import:workflow --input="${1:-n8n-workflow.json}"
n8n publish:workflow --id=invoice
n8n start
