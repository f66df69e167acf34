package config

// StartPaths returns the files and directories without which a node cannot start: its configuration
// file, its secret file and its data directory. It omits those that it cannot find out, and leaves
// all errors to LoadServe.
func StartPaths(file string, over ...Override) (paths []string) {
	var raw serveFile
	src := &source{places: map[string]string{}}
	if file != "" {
		paths = append(paths, file)
		if s, err := decode(file, &raw); err == nil {
			src = s
		}
	}
	for _, o := range over {
		_ = raw.set(src, o) // LoadServe reports it
	}
	for _, path := range []string{raw.SecretFile, raw.Data} {
		if path != "" {
			paths = append(paths, src.resolve(path))
		}
	}
	return paths
}
