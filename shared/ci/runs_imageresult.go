package ci

// ImageResult is an image name that an attempt has set, pushed or removed. A result without a Name stands for those
// that exceed the limit.
type ImageResult struct {
	// Name has a tag, and Docker's short form. It begins with RegistryHost for the cluster's registry.
	Name string `json:",omitempty"`
	// ID is empty if the attempt has removed the name. Its digests still say what a pull of it gets.
	ID string `json:",omitempty"`
	// Pulled is REPOSITORY@DIGEST if the name is that of a pull.
	Pulled string `json:",omitempty"`
	// Pushed is REPOSITORY@DIGEST if the run has pushed the name.
	Pushed string `json:",omitempty"`
	// Immovable means that the attempt's host cannot upload the image to the cluster's registry.
	Immovable bool `json:",omitempty"`
	// PushedBefore replaces Pushed if the name has got another image since its last push.
	PushedBefore string `json:",omitempty"`
	// Lost means that the attempt has set the name to an image that is gone or unknown.
	Lost bool `json:",omitempty"`
	// Platforms lists those that the image has, separated by commas. Attested means that it also has attestations
	// that must not be lost.
	Platforms string `json:",omitempty"`
	Attested  bool   `json:",omitempty"`
}

// Built reports whether the run has chosen the name's image, as by a build, a tag or a load.
func (r ImageResult) Built() bool { return r.ID != "" && r.Pulled == "" }

// InheritedImage is an image name as the last of a step's ancestors has left it.
type InheritedImage struct {
	Result ImageResult
	Step   string
	Host   string  `json:",omitempty"`
	Agent  AgentID `json:",omitempty"`
	// Foreign is the platform of that host, if the inheriting attempt has another. The attempt then cannot use the name.
	Foreign string `json:",omitempty"`
}

// PassesImages reports whether the step is a script that starts with its ancestors' image names, and leaves its own.
func (s *Step) PassesImages() bool {
	hasSocket := s.Docker == DockerHost || s.Docker == DockerPrivate
	return hasSocket && !s.HasJobMachine() && s.Build == nil
}
