package chunkserver

import "time"

// DataDirName is the name of Config.DataDir in a node's data directory.
const DataDirName = "chunkserver"

// roomEvery is how often it is looked how much room is left beside the data directory.
const roomEvery = 5 * time.Second

// roomLoop looks how much room is left where the node keeps what is its own. If the node
// is a master, too, its log and store are there, and it ends when there is none.
func (s *Server) roomLoop() {
	tick := s.clk.NewTicker(roomEvery)
	defer tick.Stop()
	for {
		if u, err := s.cfg.FS.Usage(s.cfg.DataDir); err == nil {
			s.room.Store(&u)
		}
		select {
		case <-s.ctx.Done():
			return
		case <-tick.C():
		}
	}
}
