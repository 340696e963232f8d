#!/usr/bin/env bash
# Generates a TypeScript client from $URL/openapi.json, type-checks client.mts against it, and runs it.
# It writes to the current directory. $1 is the node_modules that .ci/install/openapi-client has installed.
set -eu
ln -s "$1" node_modules
cp "$(dirname "$0")/client.mts" .
curl --silent --show-error --fail --output openapi.json "$URL/openapi.json"
node_modules/.bin/openapi-typescript openapi.json --output schema.d.ts
node_modules/.bin/tsc --strict --skipLibCheck --target es2022 --module nodenext --lib es2022,dom client.mts
node client.mjs
