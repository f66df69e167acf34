package job

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client/documenttest"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

var midnight = time.Date(2030, time.March, 4, 0, 0, 0, 0, time.UTC)

func hourly() *Job {
	return &Job{Settings: Settings{Name: "j", Every: 3600, Keep: 2 * 3600}, ID: "1", Created: midnight, version: 7}
}

func TestRetentionKeepsAFullSetAndTheBackupsOfOtherSources(t *testing.T) {
	var backups []repository.Backup
	for i, source := range []string{"old", "new", "new", "new", "new", "old", "old"} {
		backups = append(backups, repository.Backup{ID: fmt.Sprint(i), Source: source, Snapshot: stream.Snapshot{Created: midnight.Add(time.Duration(i) * time.Hour)}})
	}
	for after, want := range map[time.Duration]string{0: "", 3*time.Hour + time.Minute: "1", 4 * time.Hour: "12", 10000 * time.Hour: "12"} {
		got, expired := "", hourly().expired(backups, "new", midnight.Add(after))
		for _, b := range backups {
			if expired[b.ID] {
				got += b.ID
			}
		}
		if got != want {
			t.Errorf("after %v, %q expire; want %q", after, got, want)
		}
	}
}

func TestABackupIsDueByScheduleRequestOrRetry(t *testing.T) {
	now, last := midnight.Add(40*time.Minute), Entry{Taken: midnight}
	failed := func(failures int, version uint64) State {
		return State{Last: last, Backup: TaskState{Error: "e", Failures: failures, Updated: now, Tried: version}}
	}
	for name, c := range map[string]struct {
		state State
		in    time.Duration
	}{
		"never run":             {State{}, -40 * time.Minute},
		"up to date":            {State{Last: last}, 20 * time.Minute},
		"unfinished":            {State{Last: last, Pending: &Pending{}}, 0},
		"dated in the future":   {State{Last: Entry{Taken: midnight.AddDate(1, 0, 0)}}, -40 * time.Minute},
		"failed three times":    {failed(3, 7), 40 * time.Second},
		"failed very often":     {failed(1000, 7), 20 * time.Minute},
		"changed after failing": {failed(3, 6), 0},
	} {
		c.state.StoreCheck.Route = hourly().route()
		if in := backupTask.due(hourly(), &c.state, now).Sub(now); in != c.in {
			t.Errorf("%s: due in %v, want %v", name, in, c.in)
		}
	}
}

func TestAnUnfinishedBackupIsResumedUnlessItIsGoneOrAFullOneIsRequested(t *testing.T) {
	r := &run{Worker: Worker{Now: func() time.Time { return midnight }}, job: hourly()}
	s, snapshots := &State{Pending: &Pending{Snapshot: "old"}}, []stream.Snapshot{{Name: "old"}}
	r.job.Requests.Backup++
	if p := r.choosePending(s, snapshots, nil); p != s.Pending {
		t.Errorf("got %+v", p)
	}
	if p := r.choosePending(s, nil, nil); p.Snapshot == "old" || p.Full || p.Requests != r.job.Requests {
		t.Errorf("without the snapshot: %+v", p)
	}
	r.job.Requests.Full++
	if p := r.choosePending(s, snapshots, nil); p.Snapshot == "old" || !p.Full {
		t.Errorf("after a request: %+v", p)
	}
}

func TestAChainEndsAtTheScheduledTimeThatFullEveryGives(t *testing.T) {
	chain := []repository.Backup{{Snapshot: stream.Snapshot{Created: midnight.Add(time.Second)}}}
	for hours, want := range map[time.Duration]bool{23: false, 24: true} {
		r := &run{Worker: Worker{Now: func() time.Time { return midnight.Add(hours * time.Hour) }}, job: hourly()}
		r.job.FullEvery = daySeconds
		if p := r.choosePending(&State{}, nil, chain); p.Full != want {
			t.Errorf("after %d hours: %+v", hours, p)
		}
	}
}

func TestTheLeaderIsTheLastNodeToStartABackup(t *testing.T) {
	yield := func(master, leads bool) time.Duration {
		s := service{Node: Node{IsMaster: func() bool { return master }, Leads: func() bool { return leads }}}
		return s.yield(hourly(), &TaskState{})
	}
	if other, follower, leader := yield(false, false), yield(true, false), yield(true, true); other >= follower || follower >= leader {
		t.Errorf("they wait %v, %v and %v", other, follower, leader)
	}
}

func TestAPrivateKeyIsRefusedAsAPublicKeyAndNotQuoted(t *testing.T) {
	file := t.TempDir() + "/key"
	public, err := CreateKeyFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := cleanPublicKeys([]string{public, " " + strings.ToUpper(public) + "\r"}); err != nil || len(got) != 1 || got[0] != public {
		t.Errorf("got %q, %v", got, err)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, wrong := range []string{string(text), public[:len(public)-1], ""} {
		if _, err := cleanPublicKeys([]string{wrong}); err == nil || strings.Contains(strings.ToUpper(err.Error()), "AGE-SECRET") {
			t.Errorf("got %v", err)
		}
	}
}

func FuzzAnyRecordsGiveAStatusOrAnError(f *testing.F) {
	f.Add([]byte(`{"name":"j","id":"1","every_seconds":60,"keep_seconds":60}`), []byte(`{"job_id":"1","backup":{"error":"e","failures":9}}`))
	f.Fuzz(func(t *testing.T, record, state []byte) {
		j, err := decodeJob(ashlar.Document{Name: "backup/j", Version: 1, Value: record})
		if err != nil {
			return
		}
		if s := statusOf(j, stateOf(j, ashlar.Document{Version: 1, Value: state}), midnight); s.JobID != j.ID || (s.Health == Failed) != (s.Failure() != "") {
			t.Errorf("got %+v", s)
		}
	})
}

func TestABackupFromTheFutureExpiresAndDoesNotPostponeTheNextFullOne(t *testing.T) {
	var backups []repository.Backup
	for i, taken := range []time.Time{midnight.AddDate(50, 0, 0), midnight, midnight.Add(time.Hour)} {
		backups = append(backups, repository.Backup{ID: fmt.Sprint(i), Chain: "0", Snapshot: stream.Snapshot{Created: taken}})
	}
	r := &run{Worker: Worker{Now: func() time.Time { return midnight.Add(2 * time.Hour) }}, job: hourly()}
	r.job.FullEvery = daySeconds
	if !r.job.expired(backups, "", r.Now())["0"] || r.job.expired(backups, "", midnight.Add(time.Hour))["0"] {
		t.Error("the backup does not expire with the next newer one")
	}
	if p := r.choosePending(&State{}, nil, backups); !p.Full {
		t.Error("its chain is continued")
	}
}

func TestTheStoreMustHaveTheLastBackupAndThoseWithinTheirRetention(t *testing.T) {
	history := []Entry{{ID: "expired", Taken: midnight.Add(-2 * time.Hour)}, {ID: "future", Taken: midnight.AddDate(1, 0, 0)}, {ID: "kept", Taken: midnight.Add(-time.Hour)}}
	if got := fmt.Sprint(hourly().expected(history, Entry{ID: "last"}, midnight)); got != "[kept last]" {
		t.Error(got)
	}
}

func TestTheBackupOfAReplacedSourceIsNotForeign(t *testing.T) {
	backups := []repository.Backup{{ID: "1", Source: "old"}}
	for s, want := range map[*State]string{{}: "1", {Last: Entry{ID: "1"}}: "", {SourceID: "old"}: "", {SourceID: "new"}: "1"} {
		if got := s.foreign(backups, "new"); got != want {
			t.Errorf("%+v: got %q", s, got)
		}
	}
}

func TestKnownDamageIsAWarningOnlyUntilTheBackupThatFoundItIsComplete(t *testing.T) {
	found := []repository.Damage{{Backup: "1", Object: "j/1/a.segment", Problem: "the object is missing"}}
	var s State
	warning := s.damageWarning(found)
	if !strings.Contains(warning, "j/1/a.segment") {
		t.Errorf("the first attempt warns %q", warning)
	}
	s.setDamage(found)
	s.Pending = &Pending{Warning: warning}
	if got := s.damageWarning(found); got != warning {
		t.Errorf("a retry warns %q", got)
	}
	s.Pending = nil
	if got := s.damageWarning(found); got != "" {
		t.Errorf("the next backup warns %q", got)
	}
}

func TestARunningTaskDeletesNoBackupAfterTheRetentionHasChanged(t *testing.T) {
	r, longer := &run{job: hourly(), docs: new(documenttest.Memory)}, hourly()
	longer.Keep *= 2
	if err := putJSON(t.Context(), r.docs, jobDocuments+longer.Name, 0, longer); err != nil {
		t.Fatal(err)
	}
	if err := r.beginDeletion(t.Context(), "1"); ashlar.KindOf(err) != ashlar.Conflict {
		t.Errorf("got %v, want a conflict", err)
	}
}
