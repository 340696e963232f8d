package s3dev

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/versity/versitygw/backend/meta"
	"golang.org/x/sys/unix"
)

// attributes chooses where the attributes of objects are kept: with the files
// themselves where the file system can, which spares an object half a dozen
// files. A folder that has some in files of their own goes on so.
func attributes(data, side string) (meta.MetadataStorer, error) {
	used, err := os.ReadDir(side)
	if err != nil {
		return nil, fmt.Errorf("cannot read the attributes directory: %w", err)
	}
	if len(used) == 0 && unix.Setxattr(data, "user.slipway", []byte("1"), 0) == nil {
		return meta.XattrMeta{}, nil
	}
	store, err := meta.NewSideCar(side)
	return sidecar{store}, err
}

// sidecar keeps an object's attributes in files, since not every file system
// has extended attributes, under the bucket's plain name, so that the folder
// can be moved.
type sidecar struct{ meta.SideCar }

// RetrieveAttribute and the methods below implement meta.MetadataStorer.
func (s sidecar) RetrieveAttribute(f *os.File, bucket, object, attribute string) ([]byte, error) {
	return s.SideCar.RetrieveAttribute(f, filepath.Base(bucket), object, attribute)
}

func (s sidecar) StoreAttribute(f *os.File, bucket, object, attribute string, value []byte) error {
	return s.SideCar.StoreAttribute(f, filepath.Base(bucket), object, attribute, value)
}

func (s sidecar) DeleteAttribute(bucket, object, attribute string) error {
	return s.SideCar.DeleteAttribute(filepath.Base(bucket), object, attribute)
}

func (s sidecar) ListAttributes(bucket, object string) ([]string, error) {
	return s.SideCar.ListAttributes(filepath.Base(bucket), object)
}

func (s sidecar) DeleteAttributes(bucket, object string) error {
	return s.SideCar.DeleteAttributes(filepath.Base(bucket), object)
}

func (s sidecar) RenameObject(bucket, from, to string) error {
	return s.SideCar.RenameObject(filepath.Base(bucket), from, to)
}
