package chunkserver

// usableConfig applies Config.CheckDir before a disk is formatted or opened. A disk whose directory for
// the catalog is refused keeps its catalog itself.
func (s *Server) usableConfig(c DiskConfig) (*DiskConfig, error) {
	if s.cfg.CheckDir == nil {
		return &c, nil
	}
	if err := s.cfg.CheckDir(c.Path); err != nil {
		return &c, err
	}
	if c.Catalog != "" {
		if err := s.cfg.CheckDir(c.Catalog); err != nil {
			s.log.Warn("cannot use the directory of the setting disk.catalog; the chunk catalog is kept on the disk itself", "disk", c.Path, "err", err)
			c.Catalog = ""
		}
	}
	return &c, nil
}
