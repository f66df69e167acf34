# rsync with the options that backups use: what it brings over is the same, and the second
# run finds nothing to do.
from=$LOCAL/from
mkdir -p "$from/sub/deep" "$from/empty"
cp -r "$FILES" "$from/lib"
cp /usr/bin/perl "$from/large"
ln "$from/large" "$from/sub/linked"
ln -s ../large "$from/sub/symbolic"
ln -s nowhere "$from/dangling"
truncate -s 5M "$from/holes"
echo end >> "$from/holes"
printf 'a name\n' > "$from/with a	tab, a
newline and 'quotes'"
mkfifo "$from/pipe"
setfattr -n user.colour -v blue "$from/large"
setfacl -m u:daemon:rw "$from/sub"
chown -R 1000:1000 "$from/sub"
chmod 2750 "$from/sub"
chmod 4711 "$from/sub/linked"
find "$from" -exec touch -h -d '2020-02-02 02:02:02.123456789' {} +

rsync -aHAX --sparse "$from/" all
rsync -aHAX --checksum --itemize-changes "$from/" all
rsync -aHAX all/ again
rsync -aHAX --itemize-changes "$OTHER/all/" again

echo more >> "$from/large"
rm -r "$from/lib/a"
rsync -aHAX --delete --itemize-changes "$from/" all
rsync -aHAX --delete --inplace --no-whole-file --itemize-changes "$from/" again
rsync -aHAX --delete --link-dest=../all "$from/" yesterday
rsync -rt --partial --delay-updates --remove-source-files again/lib/ moved
find again/lib -type f
diff -r moved "$from/lib"
diff -r "$OTHER/moved" "$from/lib"
