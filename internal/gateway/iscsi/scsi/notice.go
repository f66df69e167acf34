package scsi

// Notice is a unit attention that the transport can report without waiting for a command. The unit
// attention also stays pending, because many initiators ignore such reports.
type Notice struct {
	LUN   [8]byte
	Sense []byte
}

// noticesMax limits the queued notices of a nexus. Further notices are dropped.
const noticesMax = 16

// Notices delivers the changes of capacities and of the list of LUNs.
func (n *Nexus) Notices() <-chan Notice { return n.notices }

// notify queues a notice for the LUN of a path. It does not block.
func (p *path) notify(c code) {
	for lun, other := range *p.nexus.paths.Load() {
		if other != p {
			continue
		}
		sense := check(keyUnitAttention, c).appendSense(nil, p.unit.state.Load().Mode&ModeDescriptorSense != 0)
		select {
		case p.nexus.notices <- Notice{LUN: [8]byte(appendLUN(nil, uint16(lun))), Sense: sense}:
		default:
		}
	}
}
