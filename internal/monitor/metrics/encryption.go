package metrics

import (
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/report"
)

var (
	locationStates = []string{report.LocationEncrypted, report.LocationPlain, report.LocationLocked, report.LocationUnknown}

	encryptionRequired  = ofCluster.gauge("ashlar_encryption_required", "1 if the cluster requires encryption at rest.")
	encryptionLocations = ofCluster.gauge("ashlar_encryption_locations", "Number of the node's storage locations in each state"+oneOf(locationStates), "node", "state")
)

func (s *scrape) encryption(e *admin.Encryption) {
	if e == nil {
		return
	}
	s.flag(encryptionRequired, e.Required)
	for _, l := range e.Locations {
		s.state(encryptionLocations, locationStates, l.State, l.Node)
	}
}
