# A repository: commits, packing, worktrees; then a push from each mount at the same time.
# not compared: alone/.git hub.git one/.git two/.git
export GIT_PROGRESS_DELAY=3600 # a merge tells how far it is once it takes 2 s, terminal or not
export GIT_AUTHOR_DATE='2020-01-01T00:00:00Z' GIT_COMMITTER_DATE='2020-01-01T00:00:00Z'
git config --global user.name somebody
git config --global user.email somebody@example.com
git config --global init.defaultBranch main

git init -q alone
cp -r "$FILES" alone/lib
cd alone
git add .
git commit -q -m 'a tree'
for i in $(seq 10); do
	echo "$i" >> numbers
	git add numbers
	git commit -q -m "number $i"
	[ "$(git rev-list --count HEAD)" = $((i + 1)) ] || echo "commit $i is not there"
done
git worktree add -q ../tree -b side
(cd ../tree && git mv lib/a moved && git commit -q -m 'on the side')
git merge -q side
git gc -q --prune=now
git fsck --strict --no-dangling --no-progress
git status --short
git log -3 --format='%H %s'
git worktree remove ../tree
cd ..

git clone -q --bare alone hub.git
push() { # NAME DIRECTORY
	cd "$2"
	git clone -q hub.git "$1"
	cd "$1"
	for i in $(seq 4); do
		echo "$i" > "$1-$i"
		git add "$1-$i"
		git commit -q -m "$1 $i"
		until git push -q 2> "$LOCAL/$1.err"; do
			# The other was faster.
			grep -qE 'fetch first|non-fast-forward|cannot lock ref|failed to update ref|remote ref' "$LOCAL/$1.err" || cat "$LOCAL/$1.err"
			git pull -q --rebase
		done
	done
}
both push
git -C hub.git fsck --strict --no-dangling --no-progress
git -C hub.git log --format=%s | grep -E '^(one|two) ' | sort
git -C one pull -q --rebase
git -C two pull -q --rebase
