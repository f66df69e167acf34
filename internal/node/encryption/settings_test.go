package encryption

import (
	"os"
	"testing"
)

func TestAnUnreadableCopyOfTheSettingsRequiresEncryption(t *testing.T) {
	data := t.TempDir()
	if err := os.Mkdir(settingsFile(data), 0o700); err != nil { // reading it fails, even for root
		t.Fatal(err)
	}
	if s, err := StoredSettings(data); err == nil || !s.Required {
		t.Errorf("got %+v, %v", s, err)
	}
}
