package chunkserver

import "time"

// DataDirName is the name of Config.DataDir in a node's data directory.
const DataDirName = "chunkserver"

// dataDirEvery is how often the free space of the data directory is measured.
const dataDirEvery = 5 * time.Second

// dataDirLoop measures the free space of the data directory. A master on this node stores its log and
// metadata there, and stops when it is full.
func (s *Server) dataDirLoop() {
	tick := s.clk.NewTicker(dataDirEvery)
	defer tick.Stop()
	for {
		if u, err := s.cfg.FS.Usage(s.cfg.DataDir); err == nil {
			s.dataDirUsage.Store(&u)
		}
		select {
		case <-s.ctx.Done():
			return
		case <-tick.C():
		}
	}
}
