#include "sfm_sqlite.h"

/// SQLite takes a global lock for each allocation in order to count its memory. Nothing reads that
/// count. The setting is accepted only before SQLite's first use.
__attribute__((constructor)) static void configure(void) {
  sqlite3_config(SQLITE_CONFIG_MEMSTATUS, 0);
}
