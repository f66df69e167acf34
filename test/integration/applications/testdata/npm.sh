# npm installs packages from files, with its cache on the mount, and what it has installed runs.
# not compared: cache
mkdir -p made/left made/right program cache
for p in left right; do
	cat > made/$p/package.json <<-J
		{"name": "$p", "version": "1.0.0", "main": "index.js", "bin": {"$p": "run.js"}}
	J
	echo "module.exports = '$p';" > made/$p/index.js
	printf '#!/usr/bin/env node\nconsole.log(require("%s"), "runs");\n' $p > made/$p/run.js
	for i in $(seq 150); do echo "exports.i = $i;" > made/$p/$i.js; done
done
export npm_config_cache=$PWD/cache npm_config_offline=true npm_config_audit=false npm_config_fund=false \
	npm_config_update_notifier=false npm_config_loglevel=error npm_config_logs_max=0
npm pack --silent ./made/left ./made/right
echo '{"name": "program", "version": "1.0.0"}' > program/package.json
cd program
npm install --silent ../left-1.0.0.tgz ../right-1.0.0.tgz
npm ls
npx --no-install left
(cd "$OTHER/program" && node -e 'console.log(require("left"), require("right"))')
cp -r node_modules "$LOCAL/first"
npm ci --silent
diff -r node_modules "$LOCAL/first"
npm uninstall --silent left
npm ls
