#include "sfm_words.h"

#pragma clang diagnostic ignored "-Wc23-extensions"

static const unsigned char *const lists[] = {
    (const unsigned char[]){
#embed "Lists/english.txt" suffix(, 0)
    },
    (const unsigned char[]){
#embed "Lists/german.txt" suffix(, 0)
    },
    (const unsigned char[]){
#embed "Lists/french.txt" suffix(, 0)
    },
    (const unsigned char[]){
#embed "Lists/spanish.txt" suffix(, 0)
    },
    (const unsigned char[]){
#embed "Lists/other.txt" suffix(, 0)
    },
};

const char *sfm_word_list(size_t index) {
    return index < sizeof lists / sizeof *lists ? (const char *)lists[index] : NULL;
}
