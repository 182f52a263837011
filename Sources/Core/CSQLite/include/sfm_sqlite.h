// SQLite for Swift: the library's header, and functions for macros that Swift cannot import.
#ifndef SFM_SQLITE_H
#define SFM_SQLITE_H

#include <sqlite3.h>

/// Binds with SQLITE_TRANSIENT, a cast that Swift cannot import. SQLite copies the value.
int sfm_sqlite_bind_blob(sqlite3_stmt *_Nonnull statement, int index, const void *_Nullable bytes,
                         int count);
int sfm_sqlite_bind_text(sqlite3_stmt *_Nonnull statement, int index, const char *_Nonnull text,
                         int count);

/// The most pages that a database may have with the wiping VFS: 128 GiB at 4 KiB a page.
#define SFM_SQLITE_MAXIMUM_PAGES 0x1ffffff

/// Returns the name of a VFS that zeroes the unallocated space of each b-tree page that it writes
/// to a database file. The database must not use auto_vacuum.
const char *_Nonnull sfm_sqlite_wiping_vfs(void);

/// Zeroes the unallocated space of a b-tree page, and leaves any other page as it is.
void sfm_sqlite_wipe_page(unsigned char *_Nonnull page, int size);

/// A database file that its caller stores.
typedef struct {
  void *_Nonnull context;
  /// Reads or writes bytes of one page. Returns an SQLite result code.
  int (*_Nonnull transfer)(void *_Nonnull context, int writes, void *_Nonnull bytes, int count,
                           sqlite3_int64 offset);
  sqlite3_int64 size;
} sfm_sqlite_pages;

/// Returns the name of a VFS in which the next database of this thread has these pages. The VFS has
/// no locks and no journal.
const char *_Nonnull sfm_sqlite_pages_vfs(sfm_sqlite_pages pages);

#endif
