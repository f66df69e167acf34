package job

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client/documenttest"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/state"
)

func backupAt(t time.Time) repository.Backup {
	return repository.Backup{ID: t.Format("01-02T15"), Snapshot: stream.Snapshot{Created: t}}
}

func TestPeriodicRetentionKeepsTheLastBackupOfEachLocalPeriod(t *testing.T) {
	s := Settings{TimeZone: "Asia/Tokyo", Policy: Policy{KeepDaily: 2, KeepWeekly: 3, KeepMonthly: 3}}
	var backups []repository.Backup
	var kept map[string]string
	for at := midnight.AddDate(0, -5, 0); !at.After(midnight); at = at.Add(6 * time.Hour) { // until a Monday morning
		backups = append(backups, backupAt(at))
		var err error
		if kept, err = s.periodic(backups, ""); err != nil {
			t.Fatal(err)
		}
		backups = slices.DeleteFunc(backups, func(b repository.Backup) bool { return kept[b.ID] == "" })
	}
	want := map[string]string{"03-04T00": KeptMonthly, "03-03T12": KeptWeekly, "02-28T12": KeptMonthly, "02-24T12": KeptWeekly, "01-31T12": KeptMonthly}
	if !maps.Equal(kept, want) {
		t.Errorf("kept %v, want %v", kept, want)
	}
}

func TestAChainEndsAfterTheLongestRetention(t *testing.T) {
	chain := []repository.Backup{{Snapshot: stream.Snapshot{Created: midnight}}}
	for _, c := range []struct {
		monthly, days int
		full          bool
	}{{0, 29, false}, {0, 30, true}, {3, 92, false}, {3, 93, true}} {
		r := &run{Worker: Worker{Now: func() time.Time { return midnight.AddDate(0, 0, c.days) }}, job: hourly()}
		r.job.KeepMonthly = c.monthly
		if p := r.choosePending(&State{}, nil, chain); p.Full != c.full {
			t.Errorf("%+v: %+v", c, p)
		}
	}
}

func TestAPolicyBelongsToTheJobWithItsID(t *testing.T) {
	docs, j := new(documenttest.Memory), hourly()
	j.version, j.Policy = 0, Policy{KeepMonthly: 12, Exclude: []string{"/tmp"}}
	if err := j.put(t.Context(), docs); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		id   string
		want int
	}{{j.ID, 12}, {"a new job with the same name", 0}} {
		d, err := state.Find(t.Context(), docs, jobDocuments+j.Name)
		rewritten := hourly()
		if rewritten.ID = c.id; err != nil || putJSON(t.Context(), docs, d.Name, d.Version, rewritten) != nil {
			t.Fatal(err)
		}
		if got, err := Read(t.Context(), docs, j.Name); err != nil || got.KeepMonthly != c.want {
			t.Errorf("got %+v, %v", got, err)
		}
	}
}

func TestARunningTaskDeletesNoBackupAfterARequestToProtectOne(t *testing.T) {
	r, edited := &run{job: hourly(), docs: new(documenttest.Memory)}, hourly()
	edited.version, edited.edit = 0, Edit{Number: 1, Action: Protect, Backup: "1"}
	if err := edited.put(t.Context(), r.docs); err != nil {
		t.Fatal(err)
	}
	if err := r.beginDeletion(t.Context(), "1"); ashlar.KindOf(err) != ashlar.Conflict {
		t.Errorf("got %v, want a conflict", err)
	}
}

func TestEachSegmentIsVerifiedOncePerRotationAndADamagedOneEveryTime(t *testing.T) {
	const parts = 7
	s, reads := State{Damage: []repository.Damage{{Object: "damaged"}}}, map[string]int{}
	for s.PartsVerified = 3; s.PartsVerified < 3+parts; s.PartsVerified++ {
		for _, object := range strings.Fields("a b c d e f g damaged archived") {
			if s.selectPart(parts)(object, object == "archived") {
				reads[object]++
			}
		}
	}
	if got := fmt.Sprint(reads); got != "map[a:1 b:1 c:1 d:1 damaged:7 e:1 f:1 g:1]" {
		t.Error(got)
	}
}

func TestTheHistoryListsAnOldProtectedBackupAndTheStoreMustHaveIt(t *testing.T) {
	var in inventory
	for i := range 2 * historyMax {
		in.backups = append(in.backups, backupAt(midnight.Add(time.Duration(i)*time.Hour)))
	}
	in.backups[1].Protected = true
	history := in.history()
	if len(history) != historyMax || history[0].KeptAs != KeptProtected || history[historyMax-1].ID != in.backups[2*historyMax-1].ID {
		t.Errorf("got %v", history)
	}
	if got := hourly().expected(history, Entry{}, midnight.AddDate(1, 0, 0)); !slices.Equal(got, []string{in.backups[1].ID}) {
		t.Errorf("expected %v", got)
	}
}

func TestAJobIsNotOKWhileItsNewestBackupIsArchivedOrLacksData(t *testing.T) {
	b := repository.Backup{ID: "2", Snapshot: stream.Snapshot{Created: midnight}}
	lacking, site := b, b
	lacking.Unreadable, site.Members = []stream.Range{{Inode: 2}}, []repository.Member{{}, {LacksData: true}}
	for i, c := range []struct {
		state State
		want  string
	}{
		{State{Last: entryOf(b)}, OK}, {State{Last: entryOf(b), Archived: "1"}, Damaged},
		{State{Last: entryOf(lacking)}, Damaged}, {State{Last: entryOf(site)}, Damaged},
	} {
		if got := statusOf(hourly(), c.state, midnight).Health; got != c.want {
			t.Errorf("job %d is %s", i, got)
		}
	}
}

func TestAStoreIsCheckedAtOnceAfterAnUpgradeAndAfterAChangeOfItsNodes(t *testing.T) {
	j, s := hourly(), &State{Last: Entry{Taken: midnight}}
	isDue := func() bool { return !backupTask.due(j, s, midnight).After(midnight) }
	unchecked := isDue()
	s.StoreCheck.Route = j.route()
	checked := isDue()
	if j.Nodes = []string{"other"}; !unchecked || checked || !isDue() {
		t.Errorf("due: %v without a check, %v with one, %v after the change", unchecked, checked, isDue())
	}
}

func FuzzAnyPolicyRecordGivesValidSettingsOrAnError(f *testing.F) {
	f.Add([]byte(`{"job_id":"1","exclude":["*.tmp"],"keep_daily":7,"edit":{"number":1,"action":"protect"}}`))
	f.Fuzz(func(t *testing.T, record []byte) {
		if j := hourly(); j.decodePolicy(ashlar.Document{Version: 1, Value: record}) == nil && j.chainAge() < chainAgeMin {
			t.Errorf("got %+v", j)
		}
	})
}
