package coordinatord

import "os"

// ReachRegistries returns coordinator.Config.ReachRegistries. Tests run the released binary, and
// turn it off so that their coordinators send nothing to Docker Hub.
func ReachRegistries() bool { return os.Getenv("SLIPWAY_TEST_OFFLINE") == "" }
