#include "cpage.h"

#include <string.h>

#pragma clang diagnostic ignored "-Wc23-extensions"

static const struct {
    const char *name;
    const unsigned char *text;
} files[] = {
    {"index.html", (const unsigned char[]){
#embed "../WebServer/Page/index.html" suffix(, 0)
    }},
    {"page.css", (const unsigned char[]){
#embed "../WebServer/Page/page.css" suffix(, 0)
    }},
    {"icon.svg", (const unsigned char[]){
#embed "../WebServer/Page/icon.svg" suffix(, 0)
    }},
    {"openapi.yaml", (const unsigned char[]){
#embed "../WebServer/Page/openapi.yaml" suffix(, 0)
    }},
    {"app.js", (const unsigned char[]){
#embed "../WebServer/Page/app.js" suffix(, 0)
    }},
    {"findings.js", (const unsigned char[]){
#embed "../WebServer/Page/findings.js" suffix(, 0)
    }},
    {"quality.js", (const unsigned char[]){
#embed "../WebServer/Page/quality.js" suffix(, 0)
    }},
    {"datasets.js", (const unsigned char[]){
#embed "../WebServer/Page/datasets.js" suffix(, 0)
    }},
    {"api.js", (const unsigned char[]){
#embed "../WebServer/Page/api.js" suffix(, 0)
    }},
    {"servers.js", (const unsigned char[]){
#embed "../WebServer/Page/servers.js" suffix(, 0)
    }},
    {"tables.js", (const unsigned char[]){
#embed "../WebServer/Page/tables.js" suffix(, 0)
    }},
    {"display.js", (const unsigned char[]){
#embed "../WebServer/Page/display.js" suffix(, 0)
    }},
    {"dom.js", (const unsigned char[]){
#embed "../WebServer/Page/dom.js" suffix(, 0)
    }},
    {"cases.js", (const unsigned char[]){
#embed "../WebServer/Page/cases.js" suffix(, 0)
    }},
    {"filters.js", (const unsigned char[]){
#embed "../WebServer/Page/filters.js" suffix(, 0)
    }},
    {"library.js", (const unsigned char[]){
#embed "../WebServer/Page/library.js" suffix(, 0)
    }},
    {"compare.js", (const unsigned char[]){
#embed "../WebServer/Page/compare.js" suffix(, 0)
    }},
    {"details.js", (const unsigned char[]){
#embed "../WebServer/Page/details.js" suffix(, 0)
    }},
    {"viewer.js", (const unsigned char[]){
#embed "../WebServer/Page/viewer.js" suffix(, 0)
    }},
    {"viewport.js", (const unsigned char[]){
#embed "../WebServer/Page/viewport.js" suffix(, 0)
    }},
    {"viewer-keys.js", (const unsigned char[]){
#embed "../WebServer/Page/viewer-keys.js" suffix(, 0)
    }},
    {"greys.js", (const unsigned char[]){
#embed "../WebServer/Page/greys.js" suffix(, 0)
    }},
    {"tiles.js", (const unsigned char[]){
#embed "../WebServer/Page/tiles.js" suffix(, 0)
    }},
    {"player.js", (const unsigned char[]){
#embed "../WebServer/Page/player.js" suffix(, 0)
    }},
    {"samples.js", (const unsigned char[]){
#embed "../WebServer/Page/samples.js" suffix(, 0)
    }},
    {"stack.js", (const unsigned char[]){
#embed "../WebServer/Page/stack.js" suffix(, 0)
    }},
    {"lists.js", (const unsigned char[]){
#embed "../WebServer/Page/lists.js" suffix(, 0)
    }},
    {"drop.js", (const unsigned char[]){
#embed "../WebServer/Page/drop.js" suffix(, 0)
    }},
    {"apart.js", (const unsigned char[]){
#embed "../WebServer/Page/apart.js" suffix(, 0)
    }},
    {"studies.js", (const unsigned char[]){
#embed "../WebServer/Page/studies.js" suffix(, 0)
    }},
    {"selection.js", (const unsigned char[]){
#embed "../WebServer/Page/selection.js" suffix(, 0)
    }},
    {"health.js", (const unsigned char[]){
#embed "../WebServer/Page/health.js" suffix(, 0)
    }},
    {"mirror.js", (const unsigned char[]){
#embed "../WebServer/Page/mirror.js" suffix(, 0)
    }},
    {"messages.js", (const unsigned char[]){
#embed "../WebServer/Page/messages.js" suffix(, 0)
    }},
    {"waiting.js", (const unsigned char[]){
#embed "../WebServer/Page/waiting.js" suffix(, 0)
    }},
    {"forecast.js", (const unsigned char[]){
#embed "../WebServer/Page/forecast.js" suffix(, 0)
    }},
    {"finder.js", (const unsigned char[]){
#embed "../WebServer/Page/finder.js" suffix(, 0)
    }},
    {"levels.js", (const unsigned char[]){
#embed "../WebServer/Page/levels.js" suffix(, 0)
    }},
    {"marks.js", (const unsigned char[]){
#embed "../WebServer/Page/marks.js" suffix(, 0)
    }},
    {"panes.js", (const unsigned char[]){
#embed "../WebServer/Page/panes.js" suffix(, 0)
    }},
    {"priors.js", (const unsigned char[]){
#embed "../WebServer/Page/priors.js" suffix(, 0)
    }},
    {"visits.js", (const unsigned char[]){
#embed "../WebServer/Page/visits.js" suffix(, 0)
    }},
    {"linking.js", (const unsigned char[]){
#embed "../WebServer/Page/linking.js" suffix(, 0)
    }},
    {"changes.js", (const unsigned char[]){
#embed "../WebServer/Page/changes.js" suffix(, 0)
    }},
    {"ruler.js", (const unsigned char[]){
#embed "../WebServer/Page/ruler.js" suffix(, 0)
    }},
    {"patients.js", (const unsigned char[]){
#embed "../WebServer/Page/patients.js" suffix(, 0)
    }},
    {"review.js", (const unsigned char[]){
#embed "../WebServer/Page/review.js" suffix(, 0)
    }},
    {"review-boxes.js", (const unsigned char[]){
#embed "../WebServer/Page/review-boxes.js" suffix(, 0)
    }},
    {"handover.js", (const unsigned char[]){
#embed "../WebServer/Page/handover.js" suffix(, 0)
    }},
    {"teaching.js", (const unsigned char[]){
#embed "../WebServer/Page/teaching.js" suffix(, 0)
    }},
    {"review-parts.js", (const unsigned char[]){
#embed "../WebServer/Page/review-parts.js" suffix(, 0)
    }},
    {"review-picture.js", (const unsigned char[]){
#embed "../WebServer/Page/review-picture.js" suffix(, 0)
    }},
    {"tokens.js", (const unsigned char[]){
#embed "../WebServer/Page/tokens.js" suffix(, 0)
    }},
};

const char *sfm_page_file(const char *name) {
    for (size_t at = 0; at < sizeof files / sizeof *files; at++) {
        if (strcmp(files[at].name, name) == 0) return (const char *)files[at].text;
    }
    return NULL;
}
