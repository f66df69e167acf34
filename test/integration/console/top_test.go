//go:build integration

package console

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/internal/monitor/top"
	"github.com/ashlarfs/ashlar/test/harness"
)

// terminal is a pseudo-terminal with a command on it.
type terminal struct {
	c         *worked
	keys, tty *os.File
	cmd       *exec.Cmd

	mu    sync.Mutex
	drawn strings.Builder
}

func (c *worked) onTerminal(args ...string) *terminal {
	keys, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	c.Check(err)
	c.Check(unix.IoctlSetPointerInt(int(keys.Fd()), unix.TIOCSPTLCK, 0))
	n, err := unix.IoctlGetUint32(int(keys.Fd()), unix.TIOCGPTN)
	c.Check(err)
	tty, err := os.OpenFile(fmt.Sprint("/dev/pts/", n), os.O_RDWR|unix.O_NOCTTY, 0)
	c.Check(err)
	m := &terminal{c: c, keys: keys, tty: tty, cmd: exec.CommandContext(c.T.Context(), harness.Binary(), args...)}
	m.resize(80, 24)
	m.cmd.Env = append(os.Environ(), "TERM=xterm", "ASHLAR_CLUSTER="+c.ClientFile())
	m.cmd.Stdin, m.cmd.Stdout, m.cmd.Stderr, m.cmd.SysProcAttr = tty, tty, tty, &syscall.SysProcAttr{Setsid: true, Setctty: true}
	c.Check(m.cmd.Start())
	go io.Copy(m, keys)
	c.T.Cleanup(func() {
		m.cmd.Wait()
		tty.Close()
		keys.Close()
	})
	return m
}

func (m *terminal) Write(b []byte) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.drawn.Write(b)
}

func (m *terminal) resize(width, height uint16) {
	m.c.Check(unix.IoctlSetWinsize(int(m.tty.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Col: width, Row: height}))
}

var styles = regexp.MustCompile(`\x1b\[\d*[mK]|\r`)

// screen is what was drawn since the cursor last went home.
func (m *terminal) screen() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	frames := strings.Split(m.drawn.String(), "\x1b[H")
	return styles.ReplaceAllString(frames[len(frames)-1], "")
}

func (m *terminal) shows(pattern string) {
	m.c.T.Helper()
	defer func() { m.c.T.Log("\n" + strings.ReplaceAll(m.screen(), "\x1b", "ESC")) }()
	re := regexp.MustCompile(pattern)
	m.c.Eventually("the screen shows "+pattern, func() bool { return re.MatchString(m.screen()) })
}

// ends waits for the command to leave the terminal as it was.
func (m *terminal) ends() {
	m.shows(`\x1b\[\?25h\x1b\[\?1049l$`)
	m.c.Check(m.cmd.Wait())
	if modes, err := unix.IoctlGetTermios(int(m.keys.Fd()), unix.TCGETS); err != nil || modes.Lflag&unix.ECHO == 0 {
		m.c.T.Errorf("the terminal is left raw (%v)", err)
	}
}

func TestTopFollowsAClusterThatBreaks(t *testing.T) {
	c := &worked{cluster: start(t)}
	m := c.onTerminal("top", "--interval", "1s")
	m.shows(`health: ok`)

	c.Ashlar("image", "create", "busy", "--size", "4MiB")
	load := exec.CommandContext(t.Context(), harness.Binary(), "--cluster", c.ClientFile(), "image", "bench", "busy", "--span", "4MiB", "--read", "50", "--sync", "--overwrite", "--time", "5m")
	c.Check(load.Start())
	m.shows(fmt.Sprintf(`:%d +ashlar .* [KMG]iB`, load.Process.Pid))
	var frame top.Frame
	c.Eventually("-json has the load", func() bool {
		c.Check(json.Unmarshal([]byte(c.Ashlar("top", "-json")), &frame))
		return len(frame.Nodes) == 3 && frame.Total.Data.Bytes() > 0 && strings.HasSuffix(frame.Clients[0].Name, fmt.Sprint(":", load.Process.Pid))
	})
	load.Process.Signal(syscall.SIGINT)
	load.Wait()
	if out := c.Ashlar("top", "disks"); strings.Contains(out, "\x1b") || strings.Contains(out, "NODE") || !strings.Contains(out, "n2:"+c.Dir) {
		t.Errorf("without a terminal:\n%s", out)
	}

	leader, others := c.leader()
	c.Dev("kill", leader)
	m.shows(`(?s)health: at risk.*PROBLEMS.*` + leader + ` +down`)
	m.keys.WriteString("e")
	m.shows(`(?s)EVENTS.*node ` + leader)
	m.keys.WriteString("d")
	m.resize(100, 12)
	m.shows(`\nDISK.{96}\n` + leader + `:.* offline`)
	m.shows(`^(.*\n){11}q quit`)
	m.keys.WriteString("a")
	m.resize(80, 24)
	c.Dev("kill", others[0])
	m.shows(`(?s)health: unknown.*` + others[1] + ` +up`)
	out, err := c.Try("top")
	if e, ok := errors.AsType[*exec.ExitError](err); !ok || e.ExitCode() != 4 || !strings.Contains(out, "PROBLEMS") {
		t.Errorf("without a leader: %v\n%s", err, out)
	}
	c.Dev("start", leader)
	m.shows(`leader: n`)
	m.keys.WriteString("q")
	m.ends()

	m = c.onTerminal("top")
	m.shows(`q quit`)
	m.cmd.Process.Signal(syscall.SIGTERM)
	m.ends()
}
