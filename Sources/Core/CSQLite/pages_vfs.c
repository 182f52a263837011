// A VFS that passes the pages of one database to its caller (https://sqlite.org/vfs.html).
#include <pthread.h>
#include <string.h>

#include "sfm_sqlite.h"

typedef struct {
  sqlite3_file base;
  sfm_sqlite_pages pages;
} page_file;

static const char vfs_name[] = "sfmedir-pages";
static _Thread_local sfm_sqlite_pages next_pages;

static int read_bytes(sqlite3_file *file, void *bytes, int count, sqlite3_int64 offset) {
  sfm_sqlite_pages *pages = &((page_file *)file)->pages;
  if (offset < pages->size) return pages->transfer(pages->context, 0, bytes, count, offset);
  memset(bytes, 0, (size_t)count);
  return SQLITE_IOERR_SHORT_READ;
}

static int write_bytes(sqlite3_file *file, const void *bytes, int count, sqlite3_int64 offset) {
  sfm_sqlite_pages *pages = &((page_file *)file)->pages;
  if (offset + count > pages->size) pages->size = offset + count;
  return pages->transfer(pages->context, 1, (void *)bytes, count, offset);
}

static int set_size(sqlite3_file *file, sqlite3_int64 size) {
  ((page_file *)file)->pages.size = size;
  return SQLITE_OK;
}

static int get_size(sqlite3_file *file, sqlite3_int64 *size) {
  *size = ((page_file *)file)->pages.size;
  return SQLITE_OK;
}

static int zero(sqlite3_file *file) { return 0; }
static int ignore(sqlite3_file *file, int argument) { return SQLITE_OK; }
static int control(sqlite3_file *file, int operation, void *argument) { return SQLITE_NOTFOUND; }

static int is_reserved(sqlite3_file *file, int *result) {
  *result = 0;
  return SQLITE_OK;
}

static int exists(sqlite3_vfs *vfs, const char *path, int flags, int *result) {
  *result = 0;
  return SQLITE_OK;
}

static const sqlite3_io_methods methods = {
    .iVersion = 1,
    .xClose = zero,
    .xRead = read_bytes,
    .xWrite = write_bytes,
    .xTruncate = set_size,
    .xSync = ignore,
    .xFileSize = get_size,
    .xLock = ignore,
    .xUnlock = ignore,
    .xCheckReservedLock = is_reserved,
    .xFileControl = control,
    .xSectorSize = zero,
    .xDeviceCharacteristics = zero,
};

static int open_file(sqlite3_vfs *vfs, const char *path, sqlite3_file *file, int flags,
                     int *out_flags) {
  file->pMethods = NULL;
  if (!(flags & SQLITE_OPEN_MAIN_DB)) return SQLITE_CANTOPEN;
  *(page_file *)file = (page_file){{&methods}, next_pages};
  if (out_flags != NULL) *out_flags = flags;
  return SQLITE_OK;
}

/// If this fails, opening a database fails with "no such vfs".
static void register_vfs(void) {
  static sqlite3_vfs vfs;
  const sqlite3_vfs *system = sqlite3_vfs_find(NULL);
  if (system == NULL) return;
  vfs = *system;
  vfs.zName = vfs_name;
  vfs.szOsFile = (int)sizeof(page_file);
  vfs.xOpen = open_file;
  vfs.xAccess = exists;
  sqlite3_vfs_register(&vfs, 0);
}

const char *sfm_sqlite_pages_vfs(sfm_sqlite_pages pages) {
  static pthread_once_t once = PTHREAD_ONCE_INIT;
  pthread_once(&once, register_vfs);
  next_pages = pages;
  return vfs_name;
}
