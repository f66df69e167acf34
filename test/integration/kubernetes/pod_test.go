//go:build integration && linux

package kubernetes

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/ashlarfs/ashlar/test/harness"
)

const (
	restartDelay = time.Second
	// podUser owns only a pod's volumes. It stands for root without capabilities on a read-only file system.
	podUser = 65534
)

type podSpec struct {
	ServiceAccountName string
	Containers         []container
	Volumes            []podVolume
}

type container struct {
	Name, Image  string
	Args         []string
	VolumeMounts []struct{ Name, MountPath string }
}

type podVolume struct {
	Name      string
	Projected *struct{} // the service account
	Secret    *struct {
		SecretName  string
		DefaultMode os.FileMode
	}
}

// pod is a set of processes that share a chroot with the files of the driver's image.
type pod struct {
	podSpec
	root, node string
	driver     atomic.Pointer[os.Process]
}

// startPod runs a pod that Kubernetes has created from the chart, with unchanged arguments.
func (s *site) startPod(component, node string) *pod {
	o := s.await("/api/v1/namespaces/ashlar/pods", "labelSelector=app.kubernetes.io/component="+component, func(object) bool { return true })
	p := &pod{podSpec: o.Spec.podSpec, root: s.path(cmp.Or(node, component)), node: node}
	s.sh(fmt.Sprintf("cp -al image %[1]s; chmod 755 %[1]s %[1]s/tmp", p.root))
	mounts := map[string]string{}
	for _, c := range p.Containers {
		for _, m := range c.VolumeMounts {
			mounts[m.Name] = filepath.Join(p.root, m.MountPath)
		}
	}
	for _, v := range p.Volumes {
		s.createPodVolume(p, v, mounts[v.Name])
	}
	for _, c := range p.Containers {
		switch c.Name {
		case "attacher", "registrar": // They need a kubelet.
		case "driver":
			s.keepRunning(p, c, "/usr/bin/ashlar")
		default:
			program, version, _ := strings.Cut(filepath.Base(c.Image), ":")
			s.sh(fmt.Sprintf("install %[1]s %[2]s; go version -m %[1]s | grep -w mod", filepath.Join(*tools, program), p.root), version)
			s.keepRunning(p, c, "/"+program)
		}
	}
	return p
}

// createPodVolume writes the files of a volume as the kubelet does. Host paths stay empty.
func (s *site) createPodVolume(p *pod, v podVolume, dir string) {
	s.Check(os.MkdirAll(filepath.Join(dir, "..data"), 0o755))
	add := func(name, text string, mode os.FileMode) {
		file := filepath.Join(dir, "..data", name)
		s.Check(os.WriteFile(file, []byte(text), mode))
		s.Check(os.Chown(file, podUser, podUser))
		s.Check(os.Symlink(filepath.Join("..data", name), filepath.Join(dir, name)))
	}
	switch {
	case v.Secret != nil:
		for name, data := range s.get("/api/v1/namespaces/ashlar/secrets/" + v.Secret.SecretName).Data {
			add(name, string(data), v.Secret.DefaultMode)
		}
	case v.Projected != nil:
		add("token", s.sh("kubectl -n ashlar create token "+p.ServiceAccountName), 0o644)
		add("ca.crt", s.read(s.path(certificate)), 0o644)
		add("namespace", "ashlar", 0o644)
	default:
		s.Check(os.Chown(dir, podUser, podUser))
	}
}

// keepRunning restarts a container until the test ends. The sidecars exit whenever the driver does.
func (s *site) keepRunning(p *pod, c container, program string) {
	log, err := os.Create(p.root + "-" + c.Name + ".log")
	s.Check(err)
	for i, arg := range c.Args {
		c.Args[i] = strings.ReplaceAll(arg, "$(NODE_NAME)", p.node)
	}
	done := make(chan struct{})
	s.T.Cleanup(func() { <-done })
	go func() {
		runtime.LockOSThread() // The kernel sends Pdeathsig when the parent thread exits.
		defer runtime.UnlockOSThread()
		defer close(done)
		defer log.Close()
		for ; s.Ctx.Err() == nil; harness.Elapse(s.Ctx, restartDelay) {
			cmd := exec.CommandContext(s.Ctx, program, c.Args...)
			cmd.Dir, cmd.Stdout, cmd.Stderr = "/", log, log
			cmd.Env = []string{"KUBERNETES_SERVICE_HOST=127.0.0.1", "KUBERNETES_SERVICE_PORT=6443"}
			user := &syscall.Credential{Uid: podUser, Gid: podUser}
			cmd.SysProcAttr = &syscall.SysProcAttr{Chroot: p.root, Credential: user, Pdeathsig: syscall.SIGKILL}
			err := cmd.Start()
			if err == nil {
				if c.Name == "driver" {
					p.driver.Store(cmd.Process)
				}
				err = cmd.Wait()
			}
			fmt.Fprintln(log, "the container exited:", err)
		}
	}()
}

// connect waits until the driver of a pod responds, under the name that the chart has registered.
func (s *site) connect(p *pod) *grpc.ClientConn {
	conn, err := grpc.NewClient("unix://"+p.root+"/csi/csi.sock",
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDefaultCallOptions(grpc.WaitForReady(true)))
	s.Check(err)
	s.T.Cleanup(func() { conn.Close() })
	ctx, cancel := context.WithTimeout(s.Ctx, harness.HangTimeout)
	defer cancel()
	info, err := spec.NewIdentityClient(conn).GetPluginInfo(ctx, &spec.GetPluginInfoRequest{})
	s.Check(err)
	s.get("/apis/storage.k8s.io/v1/csidrivers/" + info.Name)
	return conn
}
