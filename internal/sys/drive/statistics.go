package drive

import "path/filepath"

// StatisticsBelow returns the stat files of the drives under a device-mapper or md device, given its
// sysfs directory. It returns none for any other device, or if a drive keeps no statistics.
func StatisticsBelow(device string) (files []string) {
	if len(entries(device+"/slaves")) == 0 && (!exists(device+"/partition") || len(entries(device+"/../slaves")) == 0) {
		return nil
	}
	for _, dir := range wholeDevices(device, stackMax) {
		if attribute(dir, "queue/iostats") != "1" {
			return nil
		}
		files = append(files, filepath.Join(dir, "stat"))
	}
	return files
}
