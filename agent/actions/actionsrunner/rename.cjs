// Lets an action rename across mounts. GitHub's machine has one file system, so the toolkit's io.mv only
// renames. Here /tmp, the home and the image's directories are three mounts.
{
  const fs = require("fs");
  const path = require("path");
  const { rename, renameSync } = fs;
  const renamePromised = fs.promises.rename;
  const text = (name) => path.resolve(name instanceof URL ? require("url").fileURLToPath(name) : String(name));

  // The copy is renamed into place, so the kernel's rules for an existing target apply.
  const move = (error, from, to) => {
    if (error.code !== "EXDEV" || !fs.cpSync) throw error;
    [from, to] = [text(from), text(to)];
    if (`${to}/`.startsWith(`${from}/`)) throw error;
    fs.accessSync(path.dirname(from), fs.constants.W_OK);
    const staging = fs.mkdtempSync(path.join(path.dirname(to), ".move-"));
    try {
      const copy = path.join(staging, "copy");
      if (fs.lstatSync(from).isSymbolicLink()) fs.symlinkSync(fs.readlinkSync(from), copy);
      else fs.cpSync(from, copy, { recursive: true, preserveTimestamps: true, verbatimSymlinks: true });
      renameSync(copy, to);
    } finally {
      fs.rmSync(staging, { recursive: true, force: true });
    }
    fs.rmSync(from, { recursive: true });
  };

  fs.renameSync = (from, to) => {
    try {
      renameSync(from, to);
    } catch (error) {
      move(error, from, to);
    }
  };
  fs.rename = (from, to, done) =>
    rename(from, to, (error) => {
      try {
        if (error) move(error, from, to);
      } catch (failure) {
        return done(failure);
      }
      done(null);
    });
  fs.promises.rename = (from, to) => renamePromised(from, to).catch((error) => move(error, from, to));
  require("module").syncBuiltinESMExports?.();
}
