// fio has no option for FUA over NBD. With this library in LD_PRELOAD, all its writes have that flag.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <libnbd.h>

typedef int64_t write_function(struct nbd_handle *, const void *, size_t, uint64_t, nbd_completion_callback, uint32_t);

static write_function *libnbd_write;

__attribute__((constructor)) static void find_libnbd_write(void)
{
	libnbd_write = (write_function *)dlsym(RTLD_NEXT, "nbd_aio_pwrite");
}

int64_t nbd_aio_pwrite(struct nbd_handle *handle, const void *data, size_t count, uint64_t offset,
		       nbd_completion_callback callback, uint32_t flags)
{
	return libnbd_write(handle, data, count, offset, callback, flags | LIBNBD_CMD_FLAG_FUA);
}
