# Images of qemu, in every cache mode; the one that a process has open is not for others.
# not compared: none.qcow2 packed.qcow2
for cache in writeback none writethrough directsync unsafe; do
	qemu-img create -q -f qcow2 -o preallocation=metadata $cache.qcow2 64M
	qemu-io -t $cache -c 'write -P 7 1M 5M' -c 'write -P 8 3000k 4k' -c 'write -z 4M 1M' -c flush -c 'discard 6M 1M' \
		-c 'read -P 7 1M 1M' $cache.qcow2 | grep -v ops
	qemu-img check $cache.qcow2 | grep -v offset
	qemu-img convert -t $cache -O raw $cache.qcow2 $cache.raw
	qemu-img compare $cache.raw "$OTHER/$cache.qcow2"
done
qemu-img convert -W -m 8 -c -O qcow2 none.raw packed.qcow2
qemu-img compare none.qcow2 packed.qcow2
for aio in threads native io_uring; do
	qemu-io -f raw -t none -i $aio -c 'aio_write -P 9 0 2M' -c aio_flush -c 'read -P 9 0 2M' none.raw | grep -v ops
done
qemu-img snapshot -c monday none.qcow2
qemu-io -c 'write -P 1 0 64k' none.qcow2 | grep -v ops
qemu-img snapshot -a monday none.qcow2
qemu-io -c 'read -P 0 0 64k' none.qcow2 | grep -v ops
qemu-img check -q none.qcow2

touch "$LOCAL/out"
mkfifo commands
qemu-io none.qcow2 < commands > "$LOCAL/out" &
exec 3> commands
echo 'write -P 2 0 64k' >&3
until grep -q wrote "$LOCAL/out"; do :; done
qemu-io -c 'read 0 64k' "$OTHER/none.qcow2" 2>&1 | sed 's/.*: //' || true
exec 3>&-
wait
qemu-io -c 'read -P 2 0 64k' "$OTHER/none.qcow2" | grep -v ops
rm commands
