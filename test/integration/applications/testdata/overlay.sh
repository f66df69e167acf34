# An overlay of the kernel with all its layers on the volume, as below a container.
# not compared: upper work
mkdir -p lower/dir/sub upper work "$LOCAL/merged"
cp -r "$FILES/a" "$FILES/b" lower
for name in appended renamed replaced removed private dir/one dir/two dir/sub/three; do
	echo "$name" >"lower/$name"
done
mount -t overlay overlay -o "lowerdir=$PWD/lower,upperdir=$PWD/upper,workdir=$PWD/work" "$LOCAL/merged"
cd "$LOCAL/merged"
echo more >>appended
mv renamed dir/renamed
mv dir/one replaced
rm removed
chmod 600 private
rm -r dir/sub
mkdir dir/sub
echo new >dir/sub/new
sed -i s/line/row/ a/*
mv a/1 a/one
rm -r b
cp -r "$FILES/c" .
mv c d
find . -printf '%M %p\n' | sort -k 2
find . -type f | sort | xargs sha256sum
cd /
umount "$LOCAL/merged"
