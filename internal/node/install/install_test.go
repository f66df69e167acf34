package install

import (
	"fmt"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/node/enrol"
)

// Learners and a replacement can give a cluster more masters than a configuration file may name.
func TestANodeJoinsAClusterWithMoreThanFiveMasters(t *testing.T) {
	t.Parallel()
	joiner := new(enrol.Joiner)
	for i := range 7 {
		joiner.Masters = append(joiner.Masters, config.Master{Name: fmt.Sprint("n", i), Addr: fmt.Sprint("127.0.0.1:950", i)})
	}
	own := joiner.Masters[6]
	s, _, err := (&Config{Name: own.Name, Join: "token", Joiner: joiner, Data: t.TempDir()}).serveConfig()
	if err != nil {
		t.Fatal(err)
	}
	if len(s.Masters) != config.MastersMax || !slices.Contains(s.Masters, own) {
		t.Errorf("the configuration names the masters %v", s.Masters)
	}
}
