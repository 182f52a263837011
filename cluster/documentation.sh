#!/usr/bin/env bash
# Builds the DocC documentation of modules: documentation.sh MODULE...
set -euo pipefail
cd "$(dirname "$0")/.."
out=$PWD/.build-docs
mkdir -p "$out/symbols" "$out/site"
for module in "$@"; do
  swift build --scratch-path "$out" --target "$module" -Xswiftc -Onone \
    -Xswiftc -emit-symbol-graph -Xswiftc -emit-symbol-graph-dir -Xswiftc "$out/symbols"
  # DocC takes a folder with the symbols of one module.
  install -D -m 644 -t "$out/symbols/$module" "$out/symbols/$module.symbols.json"
  docc convert Sources/*/"$module/$module.docc" \
    --additional-symbol-graph-dir "$out/symbols/$module" \
    --disable-parameters-and-returns-validation \
    --hosting-base-path "$module" --output-path "$out/site/$module"
done
echo "Run 'python3 -m http.server -b 127.0.0.1 -d .build-docs/site', and open:"
for module in "$@"; do echo "  http://127.0.0.1:8000/$module/documentation/${module,,}/"; done
