package layerstore

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"

	"github.com/moby/go-archive"
)

// request is the body of a call in Docker's graph driver plugin protocol.
type request struct {
	ID, Parent string
	StorageOpt map[string]string
}

// response is the answer to any call but Diff.
type response struct {
	Err        string            `json:",omitempty"`
	Implements []string          `json:",omitempty"`
	Dir        string            `json:",omitempty"`
	Exists     bool              `json:",omitempty"`
	Size       int64             `json:",omitempty"`
	Changes    []archive.Change  `json:",omitempty"`
	Metadata   map[string]string `json:",omitempty"`
}

// Handler serves Docker's graph driver plugin protocol for the layers in home. The process must
// share the user and mount namespaces of dockerd, and its mounts must end with it.
func Handler(home string) http.Handler {
	s := &store{home: home, users: map[string]int{}}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /Plugin.Activate", func(w http.ResponseWriter, _ *http.Request) {
		reply(w, response{Implements: []string{"GraphDriver"}}, nil)
	})
	mux.HandleFunc("POST /GraphDriver.ApplyDiff", s.serveUnpack)
	mux.HandleFunc("POST /{method}", func(w http.ResponseWriter, r *http.Request) {
		var in request
		err := json.NewDecoder(r.Body).Decode(&in)
		method := r.PathValue("method")
		switch {
		case err != nil:
			reply(w, response{}, err)
		case method == "GraphDriver.Diff":
			s.serveExport(w, in)
		default:
			out, err := s.call(method, in)
			reply(w, out, err)
		}
	})
	return mux
}

func (s *store) call(method string, in request) (out response, err error) {
	switch method {
	case "GraphDriver.Init":
		err = os.MkdirAll(s.home, 0o710)
	case "GraphDriver.Capabilities", "GraphDriver.Status", "GraphDriver.Cleanup":
	case "GraphDriver.Create", "GraphDriver.CreateReadWrite":
		if len(in.StorageOpt) > 0 {
			return out, errors.New("a private engine does not support --storage-opt; use the step's resources.disk")
		}
		err = s.create(in.ID, in.Parent)
	case "GraphDriver.Remove":
		err = s.remove(in.ID)
	case "GraphDriver.Get":
		out.Dir, err = s.acquire(in.ID)
	case "GraphDriver.Put":
		err = s.release(in.ID)
	case "GraphDriver.Exists":
		out.Exists = s.exists(in.ID)
	case "GraphDriver.GetMetadata":
		out.Metadata = map[string]string{"UpperDir": s.path(in.ID, diffDir), "WorkDir": s.path(in.ID, workDir), "MergedDir": s.path(in.ID, mergedDir)}
	case "GraphDriver.DiffSize":
		out.Size, err = s.size(in.ID)
	case "GraphDriver.Changes":
		out.Changes, err = s.changes(in.ID, in.Parent)
	default:
		err = errors.ErrUnsupported
	}
	return out, err
}

func (s *store) serveUnpack(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	err := s.unpack(query.Get("id"), query.Get("parent"), r.Body)
	_, _ = io.Copy(io.Discard, r.Body) // after an early answer, dockerd could see a broken connection instead
	var out response
	if err == nil {
		out.Size, err = s.size(query.Get("id"))
	}
	reply(w, out, err)
}

func (s *store) serveExport(w http.ResponseWriter, in request) {
	stream, err := s.export(in.ID, in.Parent)
	if err != nil {
		reply(w, response{}, err)
		return
	}
	defer stream.Close()
	_, err = io.Copy(w, stream)
	if err != nil {
		panic(http.ErrAbortHandler) // dockerd must not take a partial stream for the layer
	}
}

func reply(w http.ResponseWriter, out response, err error) {
	if err != nil {
		out = response{Err: err.Error()}
		w.WriteHeader(http.StatusInternalServerError)
	}
	_ = json.NewEncoder(w).Encode(out) // dockerd may have stopped
}
