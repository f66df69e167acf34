//go:build integration

package trust

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
)

// The time is logged: from before the command is started until the lock is another's, which it is
// only when every chunkserver has fenced the session.
func TestALockPassesOnWhenItsKeyIsRevoked(t *testing.T) {
	c := start(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*harness.HangTimeout)
	defer cancel()
	heir, admin := c.dial(c.admin), c.sender(c.admin)
	for i, when := range []string{"never", "before", "after"} {
		handOver := func(now string) {
			if now != when {
				return
			}
			was, err := heir.Admin().Status(ctx)
			c.check(err)
			harness.Eventually(c, "another leads", func() bool {
				admin.Leader().Call(ctx, &wire.TransferLeader{}, nil)
				st, err := heir.Admin().Status(ctx)
				return err == nil && st.Leader != was.Leader
			})
		}
		name := fmt.Sprint("laptop", i)
		laptop := c.dial(c.key(name, "--volume", "main"))
		held, err := laptop.Lock(ctx, "main:"+name, client.EX)
		c.check(err)
		handOver("before")
		v, err := laptop.Volume(ctx, "main")
		c.check(err)
		f, err := v.WithCred(ashlar.Cred{}).WithContext(ctx).Create(name)
		c.check(err)
		_, err = f.Write([]byte("early"))
		c.check(errors.Join(err, f.Sync()))

		began := time.Now()
		c.run("key", "revoke", name)
		handOver("after")
		_, err = heir.Lock(ctx, "main:"+name, client.EX)
		c.check(err)
		t.Logf("the leader changes %s: the lock is another's after %v", when, time.Since(began).Round(time.Millisecond))

		select {
		case <-held.Lost():
			t.Logf("its holder knows after %v", time.Since(began).Round(time.Millisecond))
		case <-ctx.Done():
			t.Fatal("its holder is not told")
		}
		_, err = f.WriteAt([]byte("late!"), 0)
		if err = errors.Join(err, f.Sync()); !strings.Contains(fmt.Sprint(err), "was revoked") {
			t.Errorf("a write to a file that was open: %v", err)
		}
		if laptop.Close(ctx); ctx.Err() != nil {
			t.Fatal("the client does not close")
		}
		if got := c.run("fs", "cat", "main:/"+name); got != "early" {
			t.Errorf("the file has %q", got)
		}
	}
}

func TestALostLaptopIsShutOutAndCanUnmount(t *testing.T) {
	c := start(t)
	laptop := c.key("laptop", "--volume", "main")
	at, desk := c.mount(laptop, "main"), c.mount(c.key("desk", "--volume", "main"), "main")
	busy := make(chan string, 1)
	go func() {
		out, _ := c.shell(0, at, `echo plans >plans; sync plans; cat plans; mkdir work; exec 3>>log; flock 3; touch begun
			while i=$((i+1)); do echo $i >&3; seq 999 >work/$i; done`)
		busy <- out
	}()
	harness.Eventually(c, "the laptop works", func() bool { _, err := os.Stat(desk + "/begun"); return err == nil })
	c.run("key", "revoke", "laptop")
	if out, err := c.shell(0, desk, "flock log cat plans"); out != "plans\n" {
		t.Errorf("who has another key: %v\n%s", err, out)
	}
	if out := <-busy; out == "plans\n" {
		t.Error("the program that was writing has met no error")
	}
	harness.Eventually(c, "the mount logs why", func() bool {
		log, _ := os.ReadFile(at + ".log")
		return strings.Contains(string(log), "key laptop was revoked")
	})
	for _, command := range []string{"cat AT/plans", "ls AT/work", "touch AT/new"} {
		harness.Eventually(c, command+" is refused", func() bool {
			out, _ := c.shell(0, "/", strings.ReplaceAll(command, "AT", at))
			return strings.Contains(out, "Key was rejected")
		})
	}
	if out, err := exec.CommandContext(t.Context(), "umount", at).CombinedOutput(); err != nil {
		t.Errorf("umount: %v\n%s", err, out)
	}
	for _, args := range [][]string{{"status"}, {"fs", "cat", "main:/plans"}, {"mount", "--foreground", laptop + ":main", at}} {
		if out, err := c.try(laptop, args...); err == nil || !strings.Contains(out, "key laptop was revoked") {
			t.Errorf("ashlar %s: %v\n%s", args[0], err, out)
		}
	}
}
