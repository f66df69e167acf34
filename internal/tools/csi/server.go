// Package csi is the Container Storage Interface driver for Kubernetes. A block volume is an image
// that one node uses over iSCSI. A shared volume is a directory with a quota that nodes mount over NFS.
//
// The controller keeps all its state in the cluster. The node service has no key, and reads its state
// from the kernel. Neither is in the data path, and either may be killed at any point.
package csi

import (
	"context"
	"log/slog"
	"net"
	"path"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// DriverName is the default name of the driver. Kubernetes stores it in every persistent volume.
const DriverName = "csi.ashlarfs.github.io"

// stopTime is how long a stopping server waits for calls in progress.
const stopTime = 10 * time.Second

// Server serves the identity service, and the services that are not nil.
type Server struct {
	Name, Version string
	Logger        *slog.Logger
	Controller    *Controller
	Node          *Node

	calls callLocks
}

// Serve answers calls until ctx ends.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	g := grpc.NewServer(grpc.UnaryInterceptor(s.intercept))
	spec.RegisterIdentityServer(g, &identity{name: s.Name, version: s.Version})
	if s.Controller != nil {
		spec.RegisterControllerServer(g, s.Controller)
	}
	if s.Node != nil {
		spec.RegisterNodeServer(g, s.Node)
	}
	ended := make(chan error, 1)
	go func() { ended <- g.Serve(l) }()
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
	}
	go g.GracefulStop()
	select {
	case <-ended:
	case <-time.After(stopTime):
	}
	return nil
}

// intercept validates, serializes and logs calls. It never logs a request, which may hold a secret.
//
// A call continues after its caller has given up, and a retry waits for it. So a clone or mkfs that
// takes longer than the caller's timeout still finishes, and an abandoned call cannot overtake a later one.
func (s *Server) intercept(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	method, subject := path.Base(info.FullMethod), subjectOf(req)
	if err := checkRequired(method, req); err != nil {
		return nil, err
	}
	if subject == "" {
		return handle(ctx, req)
	}
	unlock, err := s.calls.lock(ctx, subject)
	if err != nil {
		return nil, err
	}
	defer unlock()
	began := time.Now()
	reply, err := handle(context.WithoutCancel(ctx), req)
	if err != nil {
		s.Logger.Warn("call failed", "method", method, "subject", subject, "error", err)
		return nil, statusOf(err)
	}
	if method != "NodeGetVolumeStats" {
		s.Logger.Info("call succeeded", "method", method, "subject", subject, "duration", time.Since(began).Round(time.Millisecond))
	}
	return reply, nil
}

// identity is the CSI identity service.
type identity struct {
	spec.UnimplementedIdentityServer
	name, version string
}

func (i *identity) GetPluginInfo(context.Context, *spec.GetPluginInfoRequest) (*spec.GetPluginInfoResponse, error) {
	return &spec.GetPluginInfoResponse{Name: i.name, VendorVersion: i.version}, nil
}

func (*identity) GetPluginCapabilities(context.Context, *spec.GetPluginCapabilitiesRequest) (*spec.GetPluginCapabilitiesResponse, error) {
	return &spec.GetPluginCapabilitiesResponse{Capabilities: []*spec.PluginCapability{
		{Type: &spec.PluginCapability_Service_{Service: &spec.PluginCapability_Service{Type: spec.PluginCapability_Service_CONTROLLER_SERVICE}}},
		{Type: &spec.PluginCapability_VolumeExpansion_{VolumeExpansion: &spec.PluginCapability_VolumeExpansion{Type: spec.PluginCapability_VolumeExpansion_ONLINE}}},
	}}, nil
}

// Probe does not ask the cluster, because restarting the driver would not end an outage.
func (*identity) Probe(context.Context, *spec.ProbeRequest) (*spec.ProbeResponse, error) {
	return &spec.ProbeResponse{Ready: wrapperspb.Bool(true)}, nil
}
