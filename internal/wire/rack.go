package wire

// GetRack asks a master for its rack, since 0.7.0. The leader learns the racks of
// chunkservers from Register. Answer: RackReply.
//
//wire:message 153
type GetRack struct{}

// RackReply has the rack from a master's configuration, "" if it has none.
//
//wire:message 154
type RackReply struct {
	Rack string `wire:"labelTextMax"`
}
