# The npm script `prepare`: builds a checkout, or the clone that npm makes of a Git URL.
set -e
# `npx kelp` must not rebuild the code of a running cluster.
[ "$npm_command" != exec ] || exit 0

# For a Git URL, npm starts a nested `npm install` in a temporary clone, and then runs this script a
# second time. The nested command inherits --global by mistake. It therefore omits the build tools,
# and replaces the installation with a link to the clone, which is about to be deleted.
if [ -n "$_PACOTE_NO_PREPARE_" ]; then
  link=$npm_config_global_prefix/lib/node_modules/kelp-storage
  if [ -L "$link" ] && [ "$link" -ef . ]; then
    rm "$link"
    npm install --global --install-links --ignore-scripts .
  fi
  exit 0
fi
if [ "$npm_config_global" = true ] && [ ! -d node_modules/typescript ]; then
  npm ci --global=false --include=dev --ignore-scripts
fi
npm run build --global=false
