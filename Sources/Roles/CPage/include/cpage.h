// The files of ../WebServer/Page. Swift compiles such arrays slowly.
#ifndef SFM_PAGE_H
#define SFM_PAGE_H

/// The text of the file with this name; NULL if there is none.
const char *_Nullable sfm_page_file(const char *_Nonnull name);

#endif
