package smb

import (
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/admin"
)

const wrongPassword = `{"type": "Authentication", "Authentication": {"status": "NT_STATUS_WRONG_PASSWORD", "remoteAddress": "ipv6:fd00::1:49152"}}` + "\n"

func newGuesses(t *testing.T) *guesses {
	return &guesses{dir: t.TempDir(), out: io.Discard, log: slog.New(slog.DiscardHandler), by: map[netip.Addr]*guesser{}}
}

func TestWhoGuessesAllTheTimeHasTwoTriesAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGuesses(t)
		for range 2 {
			tries := 0
			for range 3600 {
				if _, err := os.Stat(g.dir + "/fd00::1"); err != nil {
					tries++
					fmt.Fprint(g, "another line\n", wrongPassword[:9])
					fmt.Fprint(g, wrongPassword[9:])
				}
				<-time.After(time.Second)
				synctest.Wait()
			}
			if tries != 127 {
				t.Errorf("%d in an hour", tries)
			}
			<-time.After(guessesFor + barMax)
		}
	})
}

func TestTheAdministratorsLogLevelDoesNotHideGuesses(t *testing.T) {
	if text := smbConf(admin.SMBServer{}, nil, "Log Level = 1 vfs:3\r\n"); !strings.Contains(text, "log level = 1 vfs:3 auth_json_audit:2\n") {
		t.Error(text)
	}
}

func FuzzOnlyAddressesAreBarred(f *testing.F) {
	f.Add(wrongPassword)
	f.Add(strings.Replace(wrongPassword, "::1", "::1%/../x", 1))
	f.Fuzz(func(t *testing.T, log string) {
		g := newGuesses(t)
		fmt.Fprint(g, strings.Repeat(log, guessesFree+1))
		files, err := os.ReadDir(g.dir)
		check(t, err)
		for _, file := range files {
			_, err := netip.ParseAddr(file.Name())
			check(t, err)
		}
	})
}
