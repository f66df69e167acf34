//go:build !linux

package imagecmd

// identifyFile returns no identity, because only Linux lists the writers of a file.
func identifyFile(string) (fileID, error) { return fileID{}, nil }
