package config

// Limits of metadata.cache, in bytes.
const (
	metadataCacheMin = 8 << 20
	metadataCacheMax = 1 << 40
)

// metadata reads the section [metadata]. Every node accepts it, because every node can become a master.
func (f *serveFile) metadata(c *Serve, src *source, a *all) {
	const key = "metadata.cache"
	if f.Metadata.Cache == "" {
		return
	}
	n, err := ParseSize(f.Metadata.Cache)
	switch {
	case err != nil:
		a.addf(src.at(key), key, "", "%v", err)
	case n < metadataCacheMin || n > metadataCacheMax:
		a.addf(src.at(key), key, "use a size from "+FormatSize(metadataCacheMin)+" to "+FormatSize(metadataCacheMax)+`, such as "2GiB"`, "%s is out of range", FormatSize(n))
	}
	c.MetadataCache = n
}
