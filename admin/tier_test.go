package admin_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
)

func TestTierCodesMayHaveSpaces(t *testing.T) {
	for text, want := range map[string]string{"4+2": "4+2", " 4 + 2": "4+2", "8\t+2 ": "8+2", "1+1": "1+1"} {
		if got, err := admin.ParseTierCode(text); err != nil || got.String() != want {
			t.Errorf("%q is %v (%v), want %s", text, got, err, want)
		}
	}
}

func TestAWrongTierCodeIsRefusedWithTheRule(t *testing.T) {
	for rule, texts := range map[string][]string{
		"plus sign":         {"", "4", "4,2", "4:2", "4 2", "4+", "+2", "4+2+1", "-4+2", "1 0+2", "k=4+m=2"},
		"at most 10 shards": {"0+2", "4+0", "9+2", "255+1", "260+2", "4+258"},
	} {
		for _, text := range texts {
			if got, err := admin.ParseTierCode(text); !errors.Is(err, ashlar.Invalid) || !strings.Contains(err.Error(), rule) {
				t.Errorf("%q is %v (%v), want an error with %q", text, got, err, rule)
			}
		}
	}
}

func FuzzParseTierCode(f *testing.F) {
	for _, seed := range []string{"4+2", " 4 + 2", "4,2", "256+1"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		code, err := admin.ParseTierCode(text)
		if err != nil {
			return
		}
		if again, err := admin.ParseTierCode(code.String()); err != nil || again != code || code.Overhead() <= 1 {
			t.Errorf("%q is %v, which parses as %v (%v)", text, code, again, err)
		}
	})
}
