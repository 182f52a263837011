// The Snowball stemmers, and the built-in word lists (docs/formats/word-lists.md).
#ifndef SFM_WORDS_H
#define SFM_WORDS_H

#include <libstemmer.h>
#include <stddef.h>

/// Returns the text of a built-in list, or NULL after the last one. English is the first.
const char *_Nullable sfm_word_list(size_t index);

#endif
