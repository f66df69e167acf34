//go:build integration

package console

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"flag"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3test"
	"github.com/ashlarfs/ashlar/test/harness"
)

var peers = flag.Bool("peers", false, "also run the test that needs MinIO")

// minio is an S3 server on loopback, with the bucket "vault" and a certificate from a private CA.
type minio struct {
	s3test.Client
	t   *testing.T
	dir string
	ca  []byte
	end func()
}

func startMinIO(t *testing.T) *minio {
	m := &minio{t: t, dir: harness.TempDir(t), end: func() {}}
	certificates := exec.CommandContext(t.Context(), "bash", "-ec", `mkdir certs; new="openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
		$new -subj /CN=private-ca -keyout ca.key -out ca.pem
		$new -subj /CN=minio -keyout certs/private.key -out certs/public.crt -CA ca.pem -CAkey ca.key -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:false`)
	certificates.Dir = m.dir
	output(t, certificates)
	var err error
	m.ca, err = os.ReadFile(filepath.Join(m.dir, "ca.pem"))
	check(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(m.ca)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	check(t, l.Close())
	m.Endpoint, m.HTTP = "https://"+l.Addr().String(), &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	t.Cleanup(func() { m.end() })
	m.restartWithKey("first-key")
	_, err = m.Do(t.Context(), s3test.Request{Method: http.MethodPut, Bucket: "vault"})
	check(t, err)
	return m
}

// restartWithKey replaces the server's only access key.
func (m *minio) restartWithKey(accessKey string) {
	m.end()
	m.AccessKey, m.Secret = accessKey, rand.Text()
	program, err := harness.FindTool("s3-peers", "minio")
	check(m.t, err)
	cmd := exec.Command(program, "server", "--quiet", "--certs-dir", "certs", "--address", strings.TrimPrefix(m.Endpoint, "https://"), "data")
	cmd.Dir, cmd.Env = m.dir, []string{"HOME=" + m.dir, "MINIO_ROOT_USER=" + m.AccessKey, "MINIO_ROOT_PASSWORD=" + m.Secret, "MINIO_UPDATE=off", "MINIO_BROWSER=off", "MINIO_CALLHOME_ENABLE=off"}
	p, err := harness.StartProcess(cmd, filepath.Join(m.dir, "log"))
	check(m.t, err)
	m.end = func() { p.Stop(syscall.SIGKILL) }
	harness.EventuallySucceeds(m.t, "MinIO accepts its key", func() error {
		_, err := m.Do(m.t.Context(), s3test.Request{Method: http.MethodGet})
		return err
	})
}

func TestBackupsInMinIOWithAPrivateCAAreSetUpChangedAndRestored(t *testing.T) {
	if !*peers {
		t.Skip("make test-long STAGE=backup-peers runs this test")
	}
	s3, dir := startMinIO(t), harness.TempDir(t)
	c := start(t, "--nodes", "1")
	m := c.mounted(t, "main")
	m.sh("echo first >plan.txt")

	u := c.user(t, "n1")
	u.begin("backup")
	u.Press("#q-source", "Volume main")
	u.Press("#create-key", "\r")
	u.Sees("#new-key", "AGE-SECRET-KEY-1")
	key, publicKey := u.Download("#new-key a", filepath.Join(dir, "ashlar-backup.key")), u.Eval(`document.querySelector("#q-public-key").value`)
	u.Press("#q-saved", " ")
	u.fill("#q-endpoint", s3.Endpoint, "#q-bucket", "vault/site-a", "#q-access-key", s3.AccessKey, "#q-secret", s3.Secret)
	u.refused("#q-ca-file", "does not trust the certificate")
	u.inspect("task/backup-private-ca")
	c.hasNoBackupJob()
	u.fill("#q-secret", s3.Secret)
	u.Choose("#q-ca-file", "ca.pem", s3.ca)
	u.submit()
	c.Ashlar("backup", "run", "main")

	// The repeated task applies its answers, and keeps the CA.
	oldKey, oldSecret := s3.AccessKey, s3.Secret
	s3.restartWithKey("second-key")
	u.begin("backup")
	u.Press("#q-source", "Volume main")
	u.Press("#q-saved", " ")
	u.Press("#task summary", "\r")
	u.fill("#q-endpoint", s3.Endpoint, "#q-bucket", "vault/site-a", "#q-access-key", oldKey, "#q-secret", oldSecret, "#q-public-key", publicKey, "#q-at", "23:15")
	u.refused("#q-secret", "rejected")
	u.fill("#q-access-key", s3.AccessKey, "#q-secret", s3.Secret, "#q-keep", "7d")
	u.refused("#q-force", "keeps its backups for 30d")
	u.fill("#q-secret", s3.Secret)
	u.Press("#q-force", " ")
	u.submit()
	u.inspect("task/backup-repeated")
	var settings job.Settings
	if c.JSON(&settings, "backup", "status", "main"); settings.AccessKey != s3.AccessKey || settings.Offset != (23*60+15)*60 || settings.Keep != 7*24*60*60 {
		t.Errorf("the job has the settings %+v", settings)
	}
	m.sh("echo second >plan.txt")
	c.Ashlar("backup", "run", "main")

	c.Check(os.WriteFile(filepath.Join(dir, "ashlar-backup-ca.pem"), []byte(u.text("The server's CA")), 0o600))
	restore := exec.CommandContext(c.Ctx, "bash", "-ec", `ashlar() { "$0" "$@"; }; `+u.text("If you lose the cluster")+"; cat restored/plan.txt", c.Binary)
	restore.Dir, restore.Env = dir, append(os.Environ(), "AWS_SECRET_ACCESS_KEY="+s3.Secret)
	if got := output(t, restore); !strings.HasSuffix(got, "second\n") {
		t.Errorf("the restore printed %s", got)
	}

	m.sh("rm plan.txt")
	u.Open(u.base + "/files?path=main:/&in=backup")
	u.Choose("#key-file", "ashlar-backup.key", key)
	u.press("Open the backup")
	u.press("Restore plan.txt")
	u.submit()
	m.prints("cat plan.txt", "second")
}

func (c *cluster) hasNoBackupJob() {
	c.T.Helper()
	if jobs := c.Ashlar("backup", "status", "-json"); strings.TrimSpace(jobs) != "[]" {
		c.T.Errorf("the jobs are %s", jobs)
	}
}

func TestTheBackupTaskKeepsANewKeyAndRefusesAServerThatNeverAnswers(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0") // the kernel accepts its connections
	check(t, err)
	t.Cleanup(func() { silent.Close() })
	endpoint, dir := "http://"+silent.Addr().String(), harness.TempDir(t)
	c := start(t, "--nodes", "1")

	u := c.user(t, "n1")
	u.begin("backup")
	u.Press("#create-key", "\r")
	u.Sees("#new-key", "AGE-SECRET-KEY-1")
	publicKey := u.Eval(`document.querySelector("#q-public-key").value`)
	for _, tab := range []string{"To a disk or NAS", "To an S3 server"} {
		u.press(tab)
		u.Sees("#new-key", publicKey)
		u.Await(`document.querySelector("#q-public-key").value === "` + publicKey + `" && !JSON.stringify(sessionStorage).includes("AGE-SECRET")`)
	}
	keyFile := filepath.Join(dir, "ashlar-backup.key")
	u.Download("#new-key a", keyFile)

	// The command meets the server at the same time as the task.
	add := c.Command(c.Ctx, "backup", "add", "other", "main:", "s3://vault", "--endpoint", endpoint, "--access-key", "key", "--key-file", keyFile)
	var said strings.Builder
	add.Stdin, add.Stderr = strings.NewReader("secret"), &said
	c.Check(add.Start())
	u.Press("#q-saved", " ")
	u.fill("#q-endpoint", endpoint, "#q-bucket", "vault", "#q-access-key", "key", "#q-secret", "secret")
	u.refused("#q-endpoint", "the server has not responded")
	if err := add.Wait(); err == nil || !strings.Contains(said.String(), "the server has not responded") {
		t.Errorf("the command returns %v: %s", err, &said)
	}
	c.hasNoBackupJob()

	// The downloaded key belongs to the public key in the form.
	c.mounted(t, "main").sh("echo first >plan.txt")
	c.Ashlar("backup", "add", "nightly", "main:", filepath.Join(dir, "store"), "--node", "n1", "--public-key", u.Eval(`document.querySelector("#q-public-key").value`))
	c.Ashlar("backup", "run", "nightly")
	c.Ashlar("backup", "restore", "nightly", "main:/copy.txt", "--path", "/plan.txt", "--key-file", keyFile)
	c.hasContents("main:/copy.txt", "first\n")
}
