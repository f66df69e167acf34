package master

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

func TestAdviceForStoppedMachinesWorksOnEveryRecommendedLayout(t *testing.T) {
	onMachines(t, 1, func(s *machines) {
		names := s.names()
		minority, majority := names[:len(names)/2], names[:len(names)/2+1]
		want := "none of the 1 known masters responds.*\nrun `systemctl status ashlar`"
		if len(minority) > 0 {
			s.powerOff(minority...)
			s.Problem(wire.ProblemMasterDown, "master m1 .*\nstart the node")
			s.Problem(wire.ProblemMastersNoSpare, "start the other masters")
			want = "\nstart " + strings.Join(majority, ", ") + ";"
		}
		s.powerOff(majority...)
		s.Problem(wire.ProblemNoLeader, want)
		s.powerOn(majority...)
		s.healthy()
	})
}

func TestAdviceForALostMasterWorksOnEveryRecommendedLayout(t *testing.T) {
	onMachines(t, 2, func(s *machines) {
		lost, kind := s.peers[len(s.peers)-1].Name, wire.ProblemMasterDown
		hasDisks := s.servers[lost] != nil
		if hasDisks {
			kind = wire.ProblemNodeDown
		}
		s.powerOff(lost)
		before, removal, _ := strings.Cut(s.aDayLater().Problem(kind, lost+" .*\n.*permanently lost").Next, "permanently lost")
		values := s.install("m9", strings.Contains(before, "add a replacement node"))
		s.Follow(removal)
		s.changeMasters(s.Problem(wire.ProblemMastersCount, "add a master to get an odd number").Next, values)
		s.healthy()
	})
}

func TestAdviceForALostMajorityWorksOnEveryRecommendedLayout(t *testing.T) {
	onMachines(t, 2, func(s *machines) {
		lost := s.names()[1:]
		s.setPool(wire.SetPool{RepairAfter: 1000}) // a removal is advised only after this time
		last := s.state(s.leaderFirst()[0]).LastIndex
		eventually(s.t, "m1 has the setting", func() bool { return s.state("m1").LastIndex >= last })
		s.powerOff(lost...)
		s.Follow(s.Problem(wire.ProblemNoLeader, "ashlar node force-quorum m1").Next)
		s.startChunkserver("m1")
		for _, name := range []string{"m8", "m9"} {
			s.install(name, true)
		}
		lost = lost[:s.layout.nodes-1]
		for _, name := range lost {
			s.Problem(wire.ProblemNodeDown, "node "+name)
		}
		s.Follow(s.Problem(wire.ProblemMastersCount, "add two more masters").Next)
		for _, name := range lost {
			before, removal, _ := strings.Cut(s.aDayLater().Problem(wire.ProblemNodeDown, name+" .*\n.*permanently lost").Next, "permanently lost")
			if strings.Contains(before, "ashlar lost list") {
				s.Problem(wire.ProblemNodeDown, "a drain cannot finish until")
				s.acceptLoss()
			}
			s.Follow(removal)
		}
		s.healthy()
	})
}

// acceptLoss gives up all disks that are offline.
func (s *machines) acceptLoss() {
	var disks []ashlar.DiskID
	for _, d := range s.status().Disks {
		if d.State == "offline" {
			disks = append(disks, ashlar.DiskID(d.ID))
		}
	}
	conn := s.adminConn()
	plan, err := conn.PlanLoss(s.ctx(), disks)
	s.ok(err)
	_, err = conn.AcceptLoss(s.ctx(), plan, nil)
	s.ok(err)
}

func TestAdviceForAnExtraMasterWorksOnEveryRecommendedLayout(t *testing.T) {
	onMachines(t, 1, func(s *machines) {
		masters, next := len(s.peers), "ashlar node add NAME HOST:PORT"
		if masters == 1 {
			next = s.Problem(wire.ProblemMastersCount, "add two more masters").Next
		}
		values := s.install("m8", false)
		s.changeMasters(next, values)
		next = s.Problem(wire.ProblemMastersCount, fmt.Sprint("there are ", masters+1, " masters.*\n(add a master|at most 5 are supported, so remove one)")).Next
		if strings.HasPrefix(next, "add") {
			values = s.install("m9", false)
		}
		s.changeMasters(next, values)
		s.healthy()
		if n := len(s.status().Masters); n != min(masters+2, 5) {
			s.t.Errorf("the advice leads to %d masters: %s", n, next)
		}
	})
}

func TestAdviceForPoolSettingsWorksOnEveryRecommendedLayout(t *testing.T) {
	onLayouts(t, 1, func(s *diskSite, _ bool) {
		s.setPool(wire.SetPool{Replicas: 1, WriteMin: 1, Domain: ashlar.DomainRack})
		s.Follow(s.Problem(wire.ProblemPoolOneReplica, "to keep (two|three) replicas").Next)
		s.Healthy(wire.ProblemMastersCount)
		if len(s.servers) > 1 {
			s.setPool(wire.SetPool{Domain: ashlar.DomainDisk})
			s.Follow(s.Problem(wire.ProblemPoolDomainDisk, "to survive the loss of a node").Next)
			s.Healthy(wire.ProblemMastersCount)
		}
	})
}

func TestAdviceForTooFewReplicasToWriteWorksOnEveryRecommendedLayout(t *testing.T) {
	onLayouts(t, 1, func(s *diskSite, _ bool) {
		s.setPool(wire.SetPool{WriteMin: uint8(s.status().Pools[0].Replicas), Pause: true})
		s.unmount()
		s.Follow(s.Problem(wire.ProblemGroupsReadOnly, "bring back disk 1, or lower write-min").Next, "pool set")
		eventually(s.t, "all groups accept writes", func() bool { return s.status().Health != unavailable })
		s.Follow(s.Problem(wire.ProblemRepairPaused, "").Next)
		s.change(func() { s.working = append(s.working, 1); s.restart() })
		s.Healthy(wire.ProblemMastersCount, wire.ProblemPoolExposed)
	})
}

func TestAdviceForASharedRackWorksOnEveryRecommendedLayout(t *testing.T) {
	onMachines(t, 1, func(s *machines) {
		for _, name := range s.names()[:s.layout.nodes] {
			s.racks[name] = "r1"
			s.startChunkserver(name)
		}
		s.overcommitPool(wire.SetPool{Domain: ashlar.DomainRack})
		s.Follow(s.Problem(wire.ProblemDomainShared, "accept less protection").Next)
		s.healthy()
		if len(s.peers) > 1 {
			s.overcommitPool(wire.SetPool{Domain: ashlar.DomainRack})
			s.Follow(s.Problem(wire.ProblemMastersShareRack, "run masters in at least three racks").Next)
			s.healthy()
		}
	})
}

func TestAdviceForGatewaysWorksOnEveryRecommendedLayout(t *testing.T) {
	onMachines(t, 1, func(s *machines) {
		conn, gateways := s.adminConn(), s.names()[:min(2, s.layout.nodes)]
		s.ok(conn.PutDocuments(s.ctx(), ashlar.Document{Name: "target/iqn.2026-01.com.example:a", Value: []byte("{}")}))
		s.Problem(wire.ProblemGatewayMissing, "\nadd \"gateway\" to roles .* on one node")
		for _, name := range gateways {
			s.ok(admin.ChangeGateway(s.ctx(), conn, name, func(g *admin.Gateway) { g.Name, g.Addr, g.Drained = name, s.servers[name].addr, true }))
		}
		s.Follow(s.Problem(wire.ProblemGatewaysNone, "undrain m1").Next, "gateway undrain")
		if len(gateways) > 1 {
			s.Follow(s.Problem(wire.ProblemGatewaysNoSpare, "undrain m2").Next, "gateway undrain")
			s.healthy()
			s.powerOff("m2")
			s.Problem(wire.ProblemGatewaySilent, "m2 .*\n.*permanently lost")
			before, removal, _ := strings.Cut(s.aDayLater().Problem(wire.ProblemNodeDown, "m2 .*\n.*permanently lost").Next, "permanently lost")
			values := s.install("m9", strings.Contains(before, "add a replacement node"))
			s.Follow(removal)
			s.changeMasters(s.Problem(wire.ProblemMastersCount, "add a master").Next, values)
		}
		s.healthy()
	})
}

func TestAdviceForASlowNodeNamesNoDrainIntoFullDisksOnAnyRecommendedLayout(t *testing.T) {
	onLayouts(t, 3, func(s *diskSite, _ bool) {
		for _, f := range s.servers {
			f.setFree(0)
			f.reportSlowLink("s2")
		}
		if next := s.Problem(wire.ProblemLinkSlow, "node s2 ").Next; !strings.Contains(next, "add another node") {
			s.t.Errorf("the drain cannot finish: %s", next)
		}
	})
}

func TestAdviceForAnUnencryptedDiskWorksOnEveryRecommendedLayout(t *testing.T) {
	onLayouts(t, 1, func(s *diskSite, _ bool) {
		s.servers[0].handle((&wire.GetEncryption{}).Kind(), func(context.Context, *rpc.Request) (wire.Message, error) {
			locations, err := json.Marshal([]report.StorageLocation{{Node: "s1", Kind: report.LocationDisk, Path: "/disk1", State: report.LocationPlain}})
			return &wire.EncryptionReport{Locations: locations}, err
		})
		if err := state.Change(s.ctx(), s.adminConn(), wire.EncryptionDocument, func(e *wire.EncryptionSettings) { e.Required = true }); err != nil {
			s.t.Fatal(err)
		}
		s.Follow(s.Problem(wire.ProblemEncryptionMissing, "mount an encrypted disk on s1").Next, "disk replace", "DIRECTORY=/new")
		eventually(s.t, "the disk has left the cluster", func() bool { return s.status().Disks[0].ID != 1 })
		s.healthy()
	})
}
