package released

// Features are the commands and flags that decide which checks apply to a stored cluster. The
// cluster's file features.txt lists those that its commit had.
var Features = []string{
	"bucket retention status",
	"pool assign",
	"share add --team",
	"smb privilege list",
	"smb user add --create-account",
	"trash restore",
	"upgrade status",
}
