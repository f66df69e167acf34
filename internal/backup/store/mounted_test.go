package store

import "testing"

func TestAFileSystemOfFstabMustBeMounted(t *testing.T) {
	const configured = "# /dev/old /vault/old ext4\n/dev/a / ext4\n/dev/b /vault/usb\\040disk/ ext4 noauto\n/dev/c /vault/nas nfs\n"
	const mounted = "/dev/a / ext4\n/dev/c /vault/nas nfs\n"
	for dir, want := range map[string]string{
		"/vault/usb disk": "/vault/usb disk", "/vault/usb disk/a": "/vault/usb disk", "/vault/nas/a": "", "/vault/old": "",
	} {
		if got := missingMount(dir, configured, mounted); got != want {
			t.Errorf("%s: got %q, want %q", dir, got, want)
		}
	}
}
