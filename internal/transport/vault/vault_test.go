package vault

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"testing"
)

var (
	first  = []byte("the first secret,\nwith any bytes")
	second = []byte("the second secret")
)

func both(current []byte) []byte {
	return Secrets{All: [][]byte{first, second}, Current: current}.Text()
}

func TestANewSecretEncryptsOnlyWhenItIsCurrent(t *testing.T) {
	for _, current := range [][]byte{first, second} {
		sealed := New(both(current), S3Key).Seal("app", []byte("text"))
		for _, secret := range [][]byte{first, second, both(first), both(second)} {
			text, err := New(secret, S3Key).Open("app", sealed)
			if want := Parse(secret).Index(current) >= 0; (err == nil) != want || want && string(text) != "text" {
				t.Errorf("sealed with %q, opened with %q: %q, %v", current, secret, text, err)
			}
		}
	}
}

func TestResealChangesOnlyTheCiphertext(t *testing.T) {
	users := RecordKind{"smb/user/", SMBUser, byName}
	record := func(sealed []byte) []byte {
		text, _ := json.Marshal(sealed)
		return fmt.Appendf(nil, `{"unknown":1e400, "name":"anna","sealed":%s}`, text)
	}
	got := users.Reseal(both(second), "smb/user/anna", record(New(first, SMBUser).Seal("anna", []byte("hash"))))
	var f sealedFields
	if err := json.Unmarshal(got, &f); err != nil || !bytes.Equal(got, record(f.Sealed)) {
		t.Fatalf("got %s, %v", got, err)
	}
	if text, err := New(second, SMBUser).Open("anna", f.Sealed); err != nil || string(text) != "hash" {
		t.Errorf("with the new secret: %q, %v", text, err)
	}
	for _, kept := range [][]byte{got, record(New([]byte("another cluster"), SMBUser).Seal("anna", nil)), record(nil), []byte("{")} {
		if again := users.Reseal(both(second), "smb/user/anna", kept); again != nil {
			t.Errorf("%s was changed to %s", kept, again)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, text := range [][]byte{nil, first, both(first), both(second), []byte(listPrefix), []byte(listPrefix + " *00 00"), []byte(listPrefix + " 00 01")} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		s := Parse(text)
		if s.Index(s.Current) < 0 || !reflect.DeepEqual(Parse(s.Text()), s) {
			t.Errorf("%q gives %q", text, s)
		}
	})
}
