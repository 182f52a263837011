// When SQLite rebalances a b-tree, it leaves copies of moved cells in the unallocated space of
// pages, even with secure_delete. They outlive their rows. This VFS keeps them out of the database
// file. The page format is in https://sqlite.org/fileformat2.html, section 1.6.
#include <pthread.h>
#include <string.h>

#include "sfm_sqlite.h"

static const char vfs_name[] = "sfmedir-wiping";
static sqlite3_vfs *system_vfs;
static sqlite3_vfs wiping_vfs;

/// Stored after the system's file object.
typedef struct {
  sqlite3_io_methods wiping;
  const sqlite3_io_methods *system;
} file_methods;

/// Returns the header size of a b-tree page, or 0 for any other page.
///
/// Overflow pages and freelist trunks begin with a big-endian page number. Its first byte is 0 or
/// 1, because no number exceeds SFM_SQLITE_MAXIMUM_PAGES. Page 1 begins with 'S'.
static int header_size(const unsigned char *page) {
  if (page[0] == 2 || page[0] == 5) return 12;
  return page[0] == 10 || page[0] == 13 ? 8 : 0;
}

void sfm_sqlite_wipe_page(unsigned char *page, int size) {
  if (header_size(page) == 0) return;
  int start = header_size(page) + 2 * (page[3] << 8 | page[4]);
  int end = page[5] << 8 | page[6];
  if (end == 0) end = 65536;
  if (start < end && end <= size) memset(page + start, 0, (size_t)(end - start));
}

static int write_page(sqlite3_file *file, const void *bytes, int size, sqlite3_int64 offset) {
  const sqlite3_io_methods *system = ((const file_methods *)file->pMethods)->system;
  if (size < 512 || offset % size != 0 || header_size(bytes) == 0) {
    return system->xWrite(file, bytes, size, offset);
  }
  unsigned char *copy = sqlite3_malloc(size);
  if (copy == NULL) return SQLITE_IOERR_NOMEM;
  memcpy(copy, bytes, (size_t)size);
  sfm_sqlite_wipe_page(copy, size);
  int result = system->xWrite(file, copy, size, offset);
  sqlite3_free(copy);
  return result;
}

static int open_file(sqlite3_vfs *vfs, const char *path, sqlite3_file *file, int flags,
                     int *out_flags) {
  (void)vfs;
  int result = system_vfs->xOpen(system_vfs, path, file, flags, out_flags);
  if (result != SQLITE_OK || !(flags & SQLITE_OPEN_MAIN_DB)) return result;
  file_methods *methods = (file_methods *)((char *)file + system_vfs->szOsFile);
  methods->system = file->pMethods;
  methods->wiping = *file->pMethods;
  methods->wiping.xWrite = write_page;
  file->pMethods = &methods->wiping;
  return SQLITE_OK;
}

/// If this fails, opening a database fails with "no such vfs".
static void register_vfs(void) {
  system_vfs = sqlite3_vfs_find(NULL);
  if (system_vfs == NULL) return;
  wiping_vfs = *system_vfs;
  wiping_vfs.zName = vfs_name;
  wiping_vfs.szOsFile += (int)sizeof(file_methods);
  wiping_vfs.xOpen = open_file;
  sqlite3_vfs_register(&wiping_vfs, 0);
}

const char *sfm_sqlite_wiping_vfs(void) {
  static pthread_once_t once = PTHREAD_ONCE_INIT;
  pthread_once(&once, register_vfs);
  return vfs_name;
}
