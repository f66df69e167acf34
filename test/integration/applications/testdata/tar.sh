# tar and cp -a: what was just written goes into an archive without complaint, and comes out as
# it was.
mkdir -p tree/sub
cp -r "$FILES" tree/lib
cp /usr/bin/perl tree/sub/large
ln tree/sub/large tree/linked
ln -s sub/large tree/symbolic
mknod tree/null c 1 3
truncate -s 3M tree/holes
setfattr -n user.colour -v blue tree/sub/large
chown 1000:1000 tree/sub
find tree -exec touch -h -d '2021-03-03 03:03:03.5' {} +
tar --xattrs --acls -cSf all.tar tree
tar --xattrs --acls -cf - -C "$OTHER" tree | tar --xattrs --acls -df - && echo 'the same through both'
mkdir out
tar --xattrs --acls -xpf all.tar -C out
tar -df all.tar
tar -czf all.tgz tree
tar -tzf all.tgz | wc -l
rm all.tar all.tgz

cp -a tree copy
cp -al tree links
cp -au "$OTHER/tree/." copy
diff -r --no-dereference -x null tree copy
diff -r --no-dereference -x null tree "$OTHER/out/tree"
mv copy/lib moved
rm -rf links
find tree -newermt '2021-03-04'
