openapi: 3.1.0
info:
  title: SFMedIR
  version: "1"
  description: |
    The HTTP API of a site. The page uses nothing else.

    A **case** is a series. Patients, studies, series and files have stable ids, whose first digits are
    c, d, e and f. Every route takes each of them. If a route needs one series, it takes the largest one of
    the latest study; if it needs one file, the central one. Withheld patients never appear.
    Each call is in the audit under the name of the person whose token it has.
    The role researcher gets only pseudonymised cases, through every route.

    Errors follow RFC 9457. An unknown parameter or field is an error. After 429 and 503 a request
    can be repeated; only `POST /api/lists` and `POST /api/tokens` may then make a second object.

    While the link to the masters is down, lists and searches have only the site's own cases, and the field `As-Of` has
    their time. Whatever the cache lacks fails with 503 and the reason `MastersUnreachable`.
security: [{bearer: []}]

x-shared:
  filters:
    - &text {name: text, in: query, schema: {type: string, minLength: 1},
             description: "Findings that reports, labels or descriptions affirm, with commas between them.
               `no X` needs a report that does not affirm X, and quotation marks search literally.
               A researcher's filter that needs reports, names, true ids or true dates is refused."}
    - &find {name: find, in: query, schema: {type: string, minLength: 1},
             description: "As `text`, or the beginnings of names, Patient IDs, accession numbers and words; or a UID."}
    - &verdict {name: verdict, in: query, schema: {type: array, items: {enum: [affirmed, suspected, unknown]}},
                description: "What reports must say about the findings of `text` or `find`; by default affirmed.
                  `unknown` finds the words in languages without word lists."}
    - &modality {name: modality, in: query, schema: &texts {type: array, items: {type: string, minLength: 1}},
                 description: "All filters must match, each with any one of its values. Commas separate codes."}
    - &plane {name: plane, in: query, schema: *texts, description: "axial, coronal, sagittal or oblique."}
    - &body_part {name: body_part, in: query, schema: *texts,
                  description: "The examined body part, such as HEAD. Case, spaces and punctuation do not count."}
    - &sex {name: sex, in: query, schema: *texts, description: "F, M or O."}
    - &age {name: age, in: query, schema: {type: string, pattern: "^[0-9]{1,3}(-[0-9]{0,3})?$"},
            description: "Years, such as 54, 40-59 or 60-."}
    - &since {name: since, in: query, schema: {type: string, minLength: 1},
              description: "The first study date, such as 2026-03-01, 2026-03, 2026 or 30d."}
    - &until {name: until, in: query, schema: {type: string, minLength: 1},
              description: "The last study date. A month or a year counts to its end."}
    - &label {name: label, in: query, schema: *texts, description: "key=value, or a key with any value."}
    - &site {name: site, in: query, schema: *texts, description: The name of a site.}
    - &collection {name: collection, in: query, schema: *texts, description: "The name of a collection."}
    - &patient {name: patient, in: query, schema: *texts, description: A Patient ID.}
    - &uid {name: uid, in: query, schema: *texts, description: "A study or series UID, or an accession number."}
    - &within {name: within, in: query, schema: {type: array, items: &id {type: string, pattern: "^[0-9a-f]{32}$"}},
               description: "The id of a patient, a study or a series. A file stands for its series."}
    - &searchable {name: searchable, in: query, schema: {type: boolean},
                   description: "Omit series that no search finds, such as reports and localizers."}
    # The server adds the further attributes as filters.
  selection: &selection
    [*text, *find, *verdict, *modality, *plane, *body_part, *sex, *age, *since, *until, *label, *site, *collection,
     *patient, *uid, *within, *searchable,
     {name: pseudonymised, in: query, schema: {type: boolean},
      description: "The form for researchers. The field `Left-Out-Files` counts the files without it."},
     {name: media, in: query, schema: {type: boolean},
      description: "For one person: DICOM files with a DICOMDIR, and index.html with pictures and reports. At most 40,000 files."},
     {name: pages, in: query, schema: {type: boolean},
      description: "With `list`: teaching pages without names. The fields `Left-Out-Cases` and `Left-Out-Notes` count what stays."},
     {name: notes, in: query, schema: {type: boolean},
      description: "With `pages`: you confirm that no title or note has a name or a date."},
     {name: list, in: query, schema: *id,
      description: The cases of this list. It excludes the filters.}]
  id: &path_id {name: id, in: path, required: true, schema: *id,
                description: "The id of a patient, a study, a series or a file. Below /api/lists, the id of a list."}
  short_id: &path_short_id
    {name: id, in: path, required: true, schema: &short_id {type: string, pattern: "^[0-9a-f]{16}$"},
     description: "The id of the kept query, the token or the link, from the answer that made it."}
  frame: &frame {name: frame, in: query, schema: {type: integer, minimum: 1, maximum: 1000000},
                 description: "The frame of the file, from 1. Default: the middle one."}
  size: &size {name: size, in: query, schema: {type: integer, minimum: 16, maximum: 4096},
               description: "The longest side in pixels. Default: 256 for previews, 4096 for values."}
  window: &window {name: window, in: query, schema: {type: string}, description: "center,width. Default: that of the file."}
  raw: &raw {name: raw, in: query, schema: {type: boolean},
             description: "Values: those before the file's VOI table. A preview: without the shutter, and not with `window`."}
  file: &file {application/octet-stream: {schema: {type: string, format: binary}}}
  command: &command
    {name: command, in: query, schema: {type: string, pattern: "^a[0-9a-f]{31}$"},
     description: "A random id, equal for all requests that one `sfmedir undo` shall take back. Default: a new one."}
  counts: &counts
    {type: object, required: [patients, studies, series, files],
     properties: {patients: {type: integer}, studies: {type: integer}, series: {type: integer}, files: {type: integer}}}
  level: &level {enum: [patient, study, series, file]}
  label_values: &label_values
    {type: object, additionalProperties: {type: [string, array], items: {type: string}},
     description: "For each key its value, or a list if it has several."}
  label_list: &label_list {type: array, items: {$ref: "#/components/schemas/Label"}}
  problem: &problem {$ref: "#/components/schemas/Problem"}
  problems: &problems
    4XX: {$ref: "#/components/responses/Problem"}
    "502": {$ref: "#/components/responses/Problem"}
    "503": {$ref: "#/components/responses/Problem"}
  frame_header: &frame_header
    Frame:
      schema: {type: string}
      description: |
        A JSON object. `width`, `height`, `channels` and `bits` describe the body. `display_width`
        and `display_height` are the full size with square pixels. `frame`, `frames` and
        `frame_milliseconds` describe the file. `right` and `down` are directions in the patient.
        `width_millimetres` and `height_millimetres` are 0 if they are unknown; `magnified` marks a projection.
        `spacing` says where they hold. An ultrasound picture has `regions`, and a mosaic `mosaic`.
        Values also have `slope`, `intercept`, `unit`, `window_center`, `window_width`, `window_function`, `inverted`
        and `table`, and may have `padding` and `shutter`. docs/reference/pictures.md describes them.
  preview: &preview
    <<: *problems
    "200": {description: The picture., headers: *frame_header,
            content: {image/jpeg: {schema: {type: string, format: binary}}}}
  values: &values
    <<: *problems
    "200":
      description: |
        Unsigned samples, row by row, little endian. value = sample * slope + intercept.
        If `table` is true, the values have passed the file's VOI table; `raw` gives those before it.

        If Accept names `application/vnd.sfmedir.planes` and Accept-Encoding names `zstd`, the answer may be
        compressed, and may have that type. It then has the lower bytes of all 16-bit numbers, and then their upper
        bytes. The numbers 0, 1, 2, 3, 4, ... mean that a sample differs from the previous one by 0, -1, 1, -2, 2, ...,
        modulo 65536. The first sample follows 0.
      headers: *frame_header
      content: {<<: *file, application/vnd.sfmedir.planes: {schema: {type: string, format: binary}}}
  zip: &zip
    <<: *problems
    "200":
      description: |
        patient/study/series/file, and manifest.csv with a row for each file. A file that cannot be
        fetched has only a row, with its problem. If a server fails, the connection breaks.
        With `media` or `pages` there is no manifest, and it also breaks if a file cannot be fetched.
      content: {application/zip: {schema: {type: string, format: binary}}}
  done: &done {<<: *problems, "204": {description: Done.}}

paths:
  /api/cases:
    get:
      operationId: listCases
      summary: List cases, the latest studies first
      parameters:
        [*text, *find, *verdict, *modality, *plane, *body_part, *sex, *age, *since, *until, *label, *site, *collection,
         *patient, *uid, *within, *searchable,
         {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 500, default: 50},
          description: "The most cases on one page."},
         {name: counts, in: query, schema: {type: boolean, default: true}, description: A page without counts is faster.},
         {name: apart, in: query, schema: {type: boolean},
          description: "Whether the first page of a search by words has `apart`. By default as `counts`."},
         {name: features, in: query, schema: {type: boolean}, description: "Add what searches compare. The limit is then 50."},
         {name: priors, in: query, schema: {type: boolean}, description: "Add `priors` to each case. Not for researchers."},
         {name: after, in: query, schema: {type: string, pattern: "^[0-9a-f]{48}$"},
          description: The `next` of the previous page.}]
      responses:
        <<: *problems
        "200":
          description: One page. Only the first one has the total and the counts.
          content:
            application/json:
              schema:
                type: object
                required: [cases, listed, next]
                properties:
                  cases: &cases {type: array, items: &case {$ref: "#/components/schemas/Case"}}
                  next: {type: [string, "null"], description: "The value of `after` for the next page. Null on the last page."}
                  listed: {<<: *counts, description: What this page covers.}
                  total: {type: integer, description: "The number of matching cases."}
                  uncompared_series: &uncompared
                    {type: integer, description: "The number of cases that may match, but whose attributes have not been
                      read yet. Absent means 0."}
                  apart:
                    type: object
                    description: What a search by words has found besides its matches. It meets no filter.
                    required: [cases, suspected, unknown, has_sentence_model, unembedded]
                    properties:
                      cases: {<<: *cases, description: "At most ten for each `reason`."}
                      suspected: {type: integer, description: The number of cases that match only with suspicions.}
                      unknown: {type: integer, description: The number of cases with the words in a language without lists.}
                      has_sentence_model: {type: boolean, description: Whether related clauses can be found.}
                      unembedded: {type: integer, description: The number of cases that were not compared by meaning.}
                  total_is_partial: {type: boolean, description: "Only the latest 50,000 were counted."}
                  counts:
                    type: array
                    description: The most frequent values of each filter among the matching cases.
                    items:
                      type: object
                      required: [filter, value, cases]
                      properties: {filter: {type: string}, value: {type: string}, cases: {type: integer}}
  /api/cases/{id}:
    get:
      operationId: getCase
      summary: Describe a case with its files and the series of its study
      parameters: [*path_id]
      responses:
        <<: *problems
        "200":
          description: The files are in anatomical order, volume after volume.
          content:
            application/json:
              schema:
                type: object
                required: [case, labels, files, study]
                properties:
                  case: *case
                  study: *cases
                  left_out:
                    type: array
                    description: For a researcher, the pictures of the series that are not listed, by their cause.
                    items: {type: object, required: [cause, files], properties: {cause: {type: string}, files: {type: integer}}}
                  labels: {<<: *label_list, description: "The labels of patient, study and series, with their levels."}
                  files: &case_files
                    type: array
                    items:
                      type: object
                      required: [id, frames]
                      properties:
                        id: *id
                        frames: {type: integer, description: "0 if the file has no picture."}
                        transfer_syntax: {type: string, description: "The UID of a DICOM file's encoding."}
                        damage: {type: string, description: "Why the file is damaged, or why its pixels cannot be read."}
                        frame_order: {type: array, items: {type: integer}, description: "The frames of an enhanced object in anatomical order, from 1."}
                        middle_frame: {type: integer, description: "The central frame of an enhanced object, from 1."}
                        labels: {<<: *label_list, description: The file's own labels.}
                        frame_spacing_millimetres: {type: number, description: "The distance between frames that have no `levels`, as in NIfTI."}
                        levels: &slice_levels
                          type: array
                          description: For each frame its distance from the patient's origin along its normal, which points to the left, back or head. Null without a position.
                          items:
                            type: [object, "null"]
                            properties: {millimetres: {type: number}, normal: {type: array, items: {type: number}}}
  /api/cases/{id}/priors:
    get:
      operationId: getPriors
      summary: A case beside the earlier series of the same person that fit it; not for researchers
      description: A study, or the latest study of a patient, stands for its largest series that has a prior.
      parameters:
        [*path_id,
         {name: with, in: query, schema: {type: array, maxItems: 3, items: *id},
          description: "Series to compare instead of the priors. Those of another person are refused."},
         {name: frame, in: query, schema: {type: integer, minimum: 1, maximum: 1000000},
          description: "The frame of the case's `file_id` whose level is looked up. By default the middle one."}]
      responses:
        <<: *problems
        "200":
          description: If nothing fits, `compared` is empty, and the case's `no_prior` says why.
          content:
            application/json:
              schema:
                type: object
                required: [case, files, compared]
                properties:
                  case: *case
                  files: *case_files
                  compared:
                    type: array
                    description: The priors, the best one first.
                    items:
                      type: object
                      required: [case, files, level]
                      properties:
                        case: *case
                        files: *case_files
                        level:
                          type: [object, "null"]
                          description: Null if the series have no parallel slices with positions.
                          required: [offset_millimetres, basis, sure]
                          properties:
                            offset_millimetres: {type: number, description: "Add it to a level of the case to get the same place here."}
                            basis: {enum: [positions, embeddings, descriptors], description: "What the offset was found by."}
                            sure: {type: boolean, description: "If false, the offset may be far off."}
                            file_id: {<<: *id, description: "The slice at the level of the case's `file_id`. Absent if none is within 10 mm."}
                            frame: {type: integer, description: "The frame of that slice, from 1."}
                            distance_millimetres: {type: number, description: "How far the nearest slice is from the level. It is large if the series ends before it."}
  /api/cases/{id}/history:
    get:
      operationId: getHistory
      summary: The last 1,000 changes of a case; it needs the role uploader
      parameters: [*path_id]
      responses:
        <<: *problems
        "200":
          description: The oldest first, each with command_id, person, time, level and change.
          content:
            application/json:
              schema: {type: object, required: [changes], properties: {changes: &objects {type: array, items: {type: object}}}}
  /api/ids/{id}:
    get:
      operationId: completeID
      summary: The whole id for its first digits
      parameters: [{name: id, in: path, required: true, schema: &digits {type: string, pattern: "^[0-9a-f]{12,32}$"},
                    description: "The first 12 to 32 digits of the id of a patient, a study, a series or a file."}]
      responses:
        <<: *problems
        "200": {description: The only such id., content: {application/json: {schema: {type: object, required: [id], properties: {id: *id}}}}}
  /api/display:
    get:
      operationId: resolveDisplayLink
      summary: The site's patients and studies that a link of IHE Invoke Image Display names
      description: The page asks this for a link to /IHEInvokeImageDisplay, which has the same parameters. Ids match exactly.
      parameters:
        - {name: requestType, in: query, required: true, schema: {type: string, enum: [PATIENT, STUDY]},
           description: "PATIENT needs `patientID`. STUDY needs `studyUID` or `accessionNumber`."}
        - {name: patientID, in: query, schema: &display_text {type: string, minLength: 1}, description: "A present or former id, as ID or ID^^^ISSUER."}
        - {name: patientName, in: query, schema: *display_text, description: "Family^Given. It chooses among the people with the id."}
        - {name: patientBirthDate, in: query, schema: *display_text, description: It chooses among the people with the id.}
        - {name: studyUID, in: query, schema: *display_text, description: "At most 50, with commas."}
        - {name: accessionNumber, in: query, schema: *display_text, description: "At most 50, with commas."}
        - {name: lowerDateTime, in: query, schema: *display_text, description: "The earliest time of a study, such as 2024-06-19T14:30:00."}
        - {name: upperDateTime, in: query, schema: *display_text, description: The latest time of a study.}
        - {name: mostRecentResults, in: query, schema: {type: integer, minimum: 0, maximum: 4294967295}, description: "The number of studies. 0 means all."}
        - {name: modalitiesInStudy, in: query, schema: *display_text, description: "A study must have one of these, with commas."}
        - {name: viewerType, in: query, schema: *display_text, description: Ignored.}
        - {name: diagnosticQuality, in: query, schema: *display_text, description: Ignored.}
        - {name: keyImagesOnly, in: query, schema: *display_text, description: Ignored.}
      responses:
        <<: *problems
        "200":
          description: Without a doubt there is at most one candidate.
          content:
            application/json:
              schema:
                type: object
                required: [candidates, doubt, missing]
                properties:
                  doubt: {type: [string, "null"], enum: [several_patients, several_studies, other_person, other_issuer, null],
                          description: Why a person must choose.}
                  missing: {type: integer, description: The number of UIDs or accession numbers that found nothing.}
                  candidates:
                    type: array
                    items:
                      type: object
                      required: [patient_id, patient, issuer, patient_name, birth_date, sex, all_studies, more_studies, studies]
                      properties:
                        patient_id: *id
                        patient: {type: string}
                        issuer: {type: string}
                        patient_name: {type: string}
                        birth_date: {type: string}
                        sex: {type: string}
                        all_studies: {type: boolean, description: Whether the link means the patient with all studies.}
                        more_studies: {type: boolean, description: Whether more than the 100 listed studies match.}
                        studies:
                          type: array
                          description: The latest first.
                          items:
                            type: object
                            required: [study_id, date, description, accession, modalities]
                            properties: {study_id: *id, date: {type: string}, description: {type: string}, accession: {type: string},
                                         modalities: {type: array, items: {type: string}}}
  /api/health:
    get:
      operationId: getHealth
      summary: The answers of 'sfmedir status'; it needs the role reader or uploader
      responses:
        <<: *problems
        "200":
          description: A problem is empty if there is none.
          content:
            application/json:
              schema:
                type: object
                properties:
                  store_problem: {type: string, description: "Why the site cannot store files."}
                  store_doubt: {type: string, description: "A warning that the site's quota is nearly used."}
                  find_problem: {type: string, description: "Why the site cannot find and open all files."}
                  find_doubt: {type: string, description: "A warning that some files may be unreadable."}
                  slaves_may_fail: {type: integer, description: "At least this many further slaves may fail without a loss of data."}
                  safe_until: {type: [string, "null"], description: "The time up to which the slaves have all changes."}
                  not_yet_safe_files: {type: integer, description: "The files that a gateway has acknowledged, and that only it has."}
                  all_read_at: {type: [string, "null"], description: "The oldest of the slaves' last complete scrubs. Null if one has had none."}
                  slaves: {<<: *objects, description: "Each has node, state, well, stored_bytes, free_bytes, growth_bytes_per_day, full_at (the time at which it will be full at that rate, or null), backlog_bytes, unlocked_bytes and lock_problem, which says why Object Lock does not protect these bytes."}
                  backlogs: {type: object, additionalProperties: {type: integer}, description: "The numbers of shadows, files and messages that wait for each kind of background work."}
                  daemons: {type: [array, "null"], description: "Each has node, role, reports, problem, alarms, refused_files, waiting_messages and refused_messages. Null if the KCE does not answer."}
                  pixel_limitation: {type: string, description: "Why only original CT, MR and PET slices leave without names, or empty."}
                  encoders: {<<: *objects, description: "Each has name, version, default and modalities. One that is not the default and has no modality only compares its former embeddings."}
                  encoder_problem: {type: string, description: "Why an inference server cannot be used now, or empty."}
                  mirrors: {<<: *objects, description: "Each mirrored PACS has gateway, and the keys of a line `mirror` of `sfmedir admin pacs status`. Its state is `unknown` if the gateway does not report."}
                  findings: {$ref: "#/components/schemas/Learned"}
                  growth: {type: [object, "null"], description: "Has counted_at and months. Each of these has month (YYYY-MM), modality, files and bytes: what the site has stored then, and still has. Null if the files are not counted yet."}
                  loss_alarms_at: {<<: *texts, description: "The daemons that have an open alarm about loss."}
  /api/messages:
    get:
      operationId: listMessages
      summary: The HL7 messages that wait at a gateway; it needs the role uploader
      parameters:
        - {name: gateway, in: query, required: true, schema: {type: string}, description: "The gateway's node, as in /api/health."}
      responses:
        <<: *problems
        "200":
          description: Each list has up to 100 of the oldest.
          content:
            application/json:
              schema:
                type: object
                properties:
                  refused: {<<: *objects, description: "Those that wait for a person. Each has number, sender, message_type, control_id, received_at_milliseconds and reason."}
                  refused_count: {type: integer}
                  waiting: {<<: *objects, description: "Those that the gateway is still handing over, with the same keys."}
                  waiting_count: {type: integer}
  /api/messages/retry:
    post:
      operationId: retryMessages
      summary: Let a gateway try a refused HL7 message again; it needs the role uploader
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: object, required: [gateway], additionalProperties: false,
                     properties: {gateway: {type: string, minLength: 1, maxLength: 127},
                                  number: {type: integer, minimum: 1, maximum: 9007199254740992, description: "Without it, all refused messages."}}}
      responses:
        <<: *problems
        "200": {description: The gateway tries again., content: {application/json: {schema: {type: object, required: [queued], properties: {queued: {type: integer}}}}}}
  /api/messages/discard:
    post:
      operationId: discardMessage
      summary: Delete an HL7 message from a gateway's spool for ever; it needs the role uploader
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: object, required: [gateway, number], additionalProperties: false,
                     properties: {gateway: {type: string, minLength: 1, maxLength: 127},
                                  number: {type: integer, minimum: 1, maximum: 9007199254740992}}}
      responses:
        <<: *problems
        "200": {description: It is deleted., content: {application/json: {schema: {type: object, required: [discarded], properties: {discarded: {type: integer}}}}}}
  /api/waiting-reports:
    get:
      operationId: listWaitingReports
      summary: The waiting HL7 results and merges that need a person; it needs the role uploader
      responses:
        <<: *problems
        "200":
          description: At most 64 that do not fit their pictures, and 64 whose pictures are overdue.
          content:
            application/json:
              schema:
                type: object
                required: [reports]
                properties:
                  reports: {<<: *objects, description: "Each has id, accession, patient_ids, is_merge, reason, received_at_milliseconds and expires_at_milliseconds, which is 0 if only a person drops it."}
  /api/waiting-reports/drop:
    post:
      operationId: dropWaitingReport
      summary: Drop a waiting HL7 result or merge for ever; it needs the role uploader
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: object, required: [id], additionalProperties: false,
                     properties: {id: {type: string, pattern: "^[0-9a-f]{32}$"}}}
      responses:
        <<: *problems
        "200": {description: It is dropped., content: {application/json: {schema: {type: object, required: [dropped], properties: {dropped: {type: integer}}}}}}
  /api/search:
    post:
      operationId: search
      summary: Find the cases that are most similar to each query
      description: |
        The body is one file, or JSON of at most 6 MiB. The parameters apply to all queries. One
        request can have 2,000 results. Each result is a series at its most similar slice.
      parameters:
        [*text, *find, *verdict, *modality, *plane, *body_part, *sex, *age, *since, *until, *label, *site, *collection,
         *patient, *uid, *within, *searchable, *frame,
         {name: k, in: query, schema: {type: integer, minimum: 1, maximum: 200, default: 10},
          description: "The most results for each query."},
         {name: region, in: query, schema: {type: string, pattern: "^[0-9]{1,4}(,[0-9]{1,4}){3}$"},
          description: "x,y,width,height in displayed pixels. The order follows this part."},
         {name: other_patients, in: query, schema: {type: boolean},
          description: "Omit the query's patient also for a file, and all who have its picture."},
         {name: every_series, in: query, schema: {type: boolean}, description: Allow several series of one patient.},
         {name: any_kind, in: query, schema: {type: boolean}, description: Also compare other modalities and planes.},
         {name: robust, in: query, schema: {type: boolean},
          description: "Rank without the encoder, which a manipulated query can mislead."},
         {name: head, in: query, schema: {type: string, minLength: 1},
          description: "Group by the plausible values of this label, by the `findings` of reports, or `none`. A region or examples replace the groups."},
         {name: like, in: query, schema: &examples {type: array, maxItems: 50,
            items: {type: string, pattern: "^([0-9a-f]{16}){1,2}(:[0-9]{1,6})?$"}},
          description: "Find more like these: the ids of cases or of kept queries, perhaps with `:FRAME`.
            The results omit their patients."},
         {name: unlike, in: query, schema: *examples, description: "Find fewer like these. At most 50 with `like`."}]
      requestBody:
        required: true
        content:
          <<: *file
          application/json:
            schema:
              type: object
              required: [queries]
              additionalProperties: false
              properties:
                queries:
                  type: array
                  minItems: 1
                  maxItems: 100
                  items:
                    type: object
                    minProperties: 1
                    maxProperties: 1
                    additionalProperties: false
                    properties:
                      file: {type: string, minLength: 1, contentEncoding: base64}
                      id: *id
                      query: *short_id
                      series: {type: string, minLength: 1, maxLength: 256, description: A Series Instance UID.}
      responses:
        <<: *problems
        "200":
          description: A search for each query, in their order.
          content:
            application/json:
              schema:
                type: object
                required: [searches]
                properties: {searches: {type: array, items: {$ref: "#/components/schemas/Search"}}}
  /api/queries:
    post:
      operationId: keepQuery
      summary: Keep a file as a query, for 28 days or until the next erasure
      requestBody: {required: true, content: *file}
      responses:
        <<: *problems
        "201":
          description: Each reader of the site who knows the id can use it.
          content: {application/json: {schema: {type: object, required: [id], properties: {id: *short_id}}}}
  /api/queries/{id}/preview:
    get: {operationId: getQueryPreview, summary: A frame of a kept query as JPEG,
          parameters: [*path_short_id, *frame, *size, *window, *raw], responses: *preview}
  /api/queries/{id}/values:
    get: {operationId: getQueryValues, summary: The values of a frame of a kept query,
          parameters: [*path_short_id, *frame, *size, *raw], responses: *values}
  /api/files:
    get:
      operationId: getFiles
      summary: Several original files; pseudonymised if they are of another site
      parameters:
        - {name: id, in: query, required: true, schema: {type: array, minItems: 1, maxItems: 100, items: *id},
           description: "The id of a file. Repeat it for each file."}
        - {name: uncompressed, in: query, schema: {type: boolean}, description: Decompress the pixels of DICOM.}
        - {name: frozen, in: query, schema: {enum: [original, pseudonymised]},
           description: "Read for a data set of this form. You then also get the removed and replaced files that a set keeps."}
      responses:
        <<: *problems
        "200":
          description: |
            The files in the order of the request, each after a line of JSON such as `{"id": "…", "bytes": 526000}`.
            The answer ends before a file that cannot be fetched. Ask for the rest; a problem is that of the first file.
          content: *file
    post:
      operationId: storeFiles
      summary: Store any files, and the files in archives
      description: |
        It needs the role uploader. The answer comes when the files are durable. A request may take an hour.

        With `name`, the body is one file, and needs the field Content-Length. Otherwise the body has any
        number of files, each after a line of JSON such as `{"name": "1.dcm", "bytes": 526000}`. The line may
        have `labels`, as in a change of labels, and `on_medium`: a folder above the file has a DICOMDIR, so a
        PNG or JPEG file is only a copy. The files of a series take less time and space in one request.

        After a problem, some files may be stored. Repeat the request; no file is stored twice.
      parameters:
        - {name: name, in: query, schema: {type: string, minLength: 1},
           description: "The name of the file, if the body is a single one."}
        - {name: label, in: query, schema: *texts,
           description: "key=value, for the series. If that has another value, the file gets the label."}
        - {name: collection, in: query, schema: {type: string, minLength: 1},
           description: "For new series. Default: the owner's rules decide."}
        - *command
      requestBody: {required: true, content: *file}
      responses:
        <<: *problems
        "200":
          description: No picture is damaged or missing.
          content: &upload
            application/json:
              schema:
                type: object
                required: [command_id, counts, files]
                properties:
                  command_id: *id
                  counts: *counts
                  files:
                    type: array
                    description: In the order of the request. An archive follows its own files.
                    items:
                      type: object
                      required: [index, name, inner_path, outcome, remarks, id, series_id, study_id, patient_id]
                      properties:
                        <<: &file_ids
                          {id: {type: string, description: The ids are empty unless the file is stored.},
                           series_id: {type: string}, study_id: {type: string}, patient_id: {type: string}}
                        index: {type: integer, description: "The place in the request, from 0."}
                        name: {type: string, description: "The name of the file in the request."}
                        inner_path: {type: string, description: "The path in the archive, or empty."}
                        outcome: {enum: [stored, already_stored, unpacked, dropped, skipped, damaged, failed]}
                        reason: {type: string, description: "Why the file was dropped or has failed, such as InstanceReplaced, or empty."}
                        no_case: {type: string, description: "Why library and searches leave the file out, or empty."}
                        remarks: {type: array, items: {type: string}}
                        problem: *problem
        "422": {description: "A file is damaged, has failed, or was dropped as erased, removed or replaced, or all were skipped. The others are stored.", content: *upload}
  /api/files/{id}:
    get:
      operationId: getFile
      summary: The original file; pseudonymised if it is of another site
      parameters: [*path_id, {name: uncompressed, in: query, schema: {type: boolean}, description: Decompress the pixels of DICOM. The file then has Explicit or Implicit VR Little Endian.}]
      responses: {<<: *problems, "200": {description: The file., content: *file}}
  /api/files/{id}/preview:
    get: {operationId: getPreview, summary: A frame as JPEG, parameters: [*path_id, *frame, *size, *window, *raw], responses: *preview}
  /api/files/{id}/values:
    get: {operationId: getValues, summary: The values of a frame, parameters: [*path_id, *frame, *size, *raw], responses: *values}
  /api/digests:
    post:
      operationId: checkDigests
      summary: Ask which files are stored, by their SHA-256
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [digests]
              additionalProperties: false
              properties:
                digests: {type: array, minItems: 1, maxItems: 1000, items: &digest {type: string, pattern: "^[0-9a-f]{64}$"}}
      responses:
        <<: *problems
        "200":
          description: The ids of each file, or null.
          content:
            application/json:
              schema: {type: object, required: [files],
                       properties: {files: {type: array, items: {type: [object, "null"], properties: *file_ids}}}}
  /api/middle:
    post:
      operationId: chooseQuery
      summary: Choose the middle slice among files
      description: >-
        The body has the first bytes of up to 4,096 files, each after their number as 32 bits in big endian.
        A part may have 64 KiB, and the body 16 MiB. Nothing is stored.
      requestBody: {required: true, content: *file}
      responses:
        <<: *problems
        "200":
          description: The files to try as the query, counted from 0, the best one first. `series` has all slices around that one, in anatomical order.
          content:
            application/json:
              schema: {type: object, required: [files, series], properties: {files: &indices {type: array, items: {type: integer}}, series: *indices, levels: {<<: *slice_levels, description: The level of each file of `series`.}}}
  /api/volumes:
    post:
      operationId: planVolumes
      summary: Arrange the slices of DICOM files as volumes
      description: >-
        The body has for each file a line of JSON, and then the file up to the value of its pixel data.
        The line has `name` for messages, `bytes`, and optionally a number `content` that only files with equal pixels share; it reveals copies.
        A series may have 200,000 slices. A damaged header gives the status 422. Nothing is stored.
      requestBody: {required: true, content: *file}
      responses:
        <<: *problems
        "200":
          description: Vectors are millimetres towards the patient's left, back and head. Indices count from 0.
          content:
            application/json:
              schema:
                type: object
                required: [files, stacks]
                properties:
                  files:
                    type: array
                    items:
                      type: object
                      properties:
                        columns: {type: integer}
                        rows: {type: integer}
                        frames: {type: integer}
                        bits_allocated: {type: integer}
                        bits_stored: {type: integer}
                        signed: {type: boolean}
                        plain: {type: boolean, description: Whether the pixels are uncompressed grey integers in little endian.}
                        scales:
                          type: array
                          items:
                            type: object
                            properties:
                              unit: {type: string}
                              precise_factor: {type: number, description: "The factor to the floating-point values of Philips, or 1."}
                              pieces:
                                type: array
                                description: Each maps the stored numbers from `first` to `last` by its table, or else by its line. A single one applies to all numbers.
                                items:
                                  type: object
                                  properties: {first: {type: number}, last: {type: number}, slope: {type: number}, intercept: {type: number}, table: &reals {type: array, items: {type: number}}}
                  stacks:
                    type: array
                    description: The largest stack that is no localizer comes first.
                    items:
                      type: object
                      properties:
                        columns: {type: integer}
                        rows: {type: integer}
                        frames: {type: integer}
                        first: {type: string, description: The name of its first slice.}
                        colour: {type: boolean}
                        localizer: {type: boolean}
                        positions: {type: array, items: *reals, description: The first voxel of each slice of a volume.}
                        steps: {type: array, items: *reals, description: "The steps to the next column, row and slice, as far as they are true for all slices."}
                        problem: {type: string, description: "Why there are fewer than three steps, or empty."}
                        faults: {type: array, items: {type: string}, description: "Slices that are missing, or that cannot be assigned to a volume."}
                        remarks: {type: array, items: {type: string}}
                        volumes:
                          type: array
                          description: Only the complete ones.
                          items:
                            type: object
                            properties:
                              facts: {type: object, description: "What the files state, such as echo_time and b_value."}
                              slices: {type: array, items: *indices, description: "For each slice its file, its frame, its first column and row in that frame, and its scale."}
  /api/quality:
    post:
      operationId: reviewQuality
      summary: Rank series by how likely their labels or files are wrong
      description: It needs the role reader or researcher, and takes at most 50,000 series. Over 1,000 ids that name nothing can give 400. Nothing is changed.
      parameters:
        [*text, *find, *verdict, *modality, *plane, *body_part, *sex, *age, *since, *until, *label, *site, *collection,
         *patient, *uid, *within, *searchable,
         {name: key, in: query, schema: {type: string, default: diagnosis}, description: The label that is compared with the pictures.},
         {name: all, in: query, schema: {type: boolean}, description: Also list the series without an issue.}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties: {cases: {type: array, items: *id, minItems: 1, maxItems: 50000, description: Ids in place of filters.}}
      responses:
        <<: *problems
        "200":
          description: The highest scores come first.
          content:
            application/json:
              schema:
                type: object
                required: [key, series, unembedded, compared, agreeing, values, keys, cases]
                properties:
                  key: {type: string}
                  series: {type: integer}
                  unembedded: {type: integer, description: The number of series whose labels and looks could not be checked.}
                  compared: {type: integer, description: The number of labels that were compared with their pictures.}
                  agreeing: {type: integer, description: The number of those that the pictures suggest too.}
                  values: {type: array, items: {type: string}, description: "The compared values, the most frequent first."}
                  keys: {type: array, items: {type: string}, description: The most frequent keys of labels.}
                  cases:
                    type: array
                    items:
                      type: object
                      required: [id, patient_id, file_id, frame, values, score, suggested, label_target, issues]
                      properties:
                        id: *id
                        patient_id: {type: string}
                        file_id: {type: string}
                        frame: {type: integer, description: "Counted from 1; 0 is the middle one."}
                        values: {type: array, items: {type: string}}
                        score: {type: number, description: From 0 to 1.}
                        suggested: {type: string}
                        label_target: {type: string, description: "The id at which a new label takes effect; empty for another site's case, and if several files have their own values."}
                        issues:
                          type: array
                          items:
                            type: object
                            required: [kind, score, detail, others]
                            properties:
                              kind: {enum: [label, copy, outlier, gap, damaged]}
                              score: {type: number}
                              detail: {type: string}
                              others: {type: array, items: {type: object}, description: "The copy or the nearest cases, each with the first five keys of a case."}
  /api/tables:
    post:
      operationId: readTable
      summary: Read a file of labels, as 'sfmedir label --import' does
      description: It is CSV, a workbook or HL7, and may have 64 MiB and 1,000,000 cells. Nothing is changed. A problem names the wrong line, or a hidden row of a workbook.
      parameters:
        - &encoding {name: encoding, in: query, schema: {type: string}, description: "The character set of a text file, such as windows-1252. By default UTF-8."}
        - &sheet {name: sheet, in: query, schema: {type: string}, description: "The sheet, if a workbook has several tables."}
      requestBody: {required: true, content: *file}
      responses:
        <<: *problems
        "200":
          description: A line of JSON for each target, with kind (path, id, digest, uid, accession, patient or patient_and_date), target, level, labels and verbatim.
          content: {application/x-ndjson: {}}
  /api/imports:
    post:
      operationId: importLabels
      summary: Import a file of labels, or preview that
      description: It needs the role uploader, and takes the files of /api/tables. If a row of a table fails, no row is imported. An HL7 result or change of a patient fails alone. An import goes on if the client leaves, and may be repeated. If it breaks off, the archive takes its changes back.
      parameters:
        - *encoding
        - *sheet
        - *command
        - {name: alone, in: query, schema: {type: boolean}, description: It has no effect.}
        - {name: preview, in: query, schema: {type: boolean}, description: Nothing is changed.}
        - {name: paths, in: query, schema: {type: boolean}, description: "A JSON object in one line comes before the file. It has the SHA-256 of each path in the table, or null to leave that path out."}
      requestBody: {required: true, content: *file}
      responses:
        <<: *problems
        "200":
          description: >-
            Lines of JSON. Those of the type progress have stage, done and total. Then each row has a line of the type label, with origin,
            target, status (changed, unchanged, waiting, doubt, skipped, unmatched, failed), ids, files, counts, labels, and perhaps replaced,
            remark, unread and error. The last line is a summary with the number for each status, unused (the number of HL7 messages
            of each unused type), refused, complete, remarks and command_id; or it is a problem. With refused, nothing is imported. Only
            with complete has no row failed, stayed unmatched, or become a doubt.
          content: {application/x-ndjson: {}}
  /api/cohorts:
    post:
      operationId: findCohort
      summary: Find the cases that the rows of a table name
      description: The table is CSV or a workbook. A problem names a row that is malformed, contradicts itself, or may mean several cases.
      parameters: [*encoding, *sheet]
      requestBody: {required: true, content: *file}
      responses:
        <<: *problems
        "200":
          description: The ids of the series, or of named files, in the order of the rows.
          content:
            application/json:
              schema:
                type: object
                required: [rows, cases, unmatched]
                properties:
                  rows: {type: integer}
                  cases: {type: array, items: *id}
                  remarks: {type: array, items: {type: string}}
                  unmatched: {type: array, items: {type: object, required: [line, detail], properties: {line: {type: integer}, detail: {type: string}}}}
  /api/labels:
    patch:
      operationId: changeLabels
      summary: Set and remove labels
      description: It needs the role uploader. Each change names exactly one target. They apply in order.
      parameters:
        - *command
        - {name: verbatim, in: query, schema: {type: boolean}, description: "The labels come from an export, so their diagnoses are not ranked."}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [changes]
              additionalProperties: false
              properties:
                changes:
                  type: array
                  minItems: 1
                  maxItems: 10000
                  items:
                    type: object
                    required: [labels]
                    minProperties: 2
                    maxProperties: 3
                    additionalProperties: false
                    properties:
                      id: {<<: *id, description: Exactly its level gets the labels.}
                      case: {<<: *id, description: The id of a file stands for its series.}
                      patient: {type: string, minLength: 1, description: A Patient ID.}
                      level: {<<: *level, description: A target of a narrower level stands for its subject of this one.}
                      digest: *digest
                      uid: {type: string, minLength: 1, maxLength: 256, description: "Of a study, a series or an instance."}
                      accession: {type: string, minLength: 1, maxLength: 256}
                      labels: {oneOf: [*label_values, *label_list], description: They replace all values of their keys. An empty value removes its key.}
      responses:
        <<: *problems
        "200": &changed
          description: A result for each change.
          content:
            application/json:
              schema:
                type: object
                required: [command_id, results]
                properties:
                  command_id: *id
                  results:
                    type: array
                    items:
                      type: object
                      required: [counts, changed, remark]
                      properties:
                        counts: {<<: *counts, description: What the target covers.}
                        changed: {type: boolean}
                        remark: {type: string, description: "What has not become as requested, or empty."}
                        problem: *problem
  /api/removals:
    post:
      operationId: remove
      summary: Remove patients, studies, series or files
      description: It needs the role uploader. The owner's `removals_per_day` limits each person. A case under a legal hold stays, and its problem has the reason `UnderHold` and says why.
      parameters: [*command]
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: object, required: [cases], additionalProperties: false,
                     properties: {cases: {type: array, minItems: 1, maxItems: 1000, items: *id}}}
      responses: {<<: *problems, "200": *changed}
  /api/patients:
    get:
      operationId: showPatients
      summary: The patients whom a name may mean, with their aliases and studies
      description: It needs the role uploader.
      parameters:
        - {name: name, in: query, required: true, schema: &patient_name {type: string, minLength: 1, maxLength: 256},
           description: "A Patient ID, an id of any level or its first 12 digits, a UID, or an accession number."}
      responses:
        <<: *problems
        "200":
          description: All candidates.
          content:
            application/json:
              schema: {type: object, required: [patients],
                       properties: {patients: &patients {type: array, items: {$ref: "#/components/schemas/Patient"}}}}
  /api/doubts:
    get:
      operationId: listDoubts
      summary: The pairs of patients who may be one person, the patients who may be several, and the studies in doubt
      description: It needs the role uploader.
      parameters:
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 100000},
           description: "The most patients whose doubts are read. Default: all."}
        - {name: studies, in: query, schema: {type: boolean}, description: "false is faster, and may omit the studies."}
      responses:
        <<: *problems
        "200":
          description: The doubts that wait for a decision.
          content:
            application/json:
              schema:
                type: object
                required: [doubts, studies, more, withheld]
                properties:
                  more: {type: boolean, description: The limit may have cut the list.}
                  withheld: {type: integer, description: The number of doubts that are omitted because a patient is withheld.}
                  doubts:
                    type: array
                    items:
                      type: object
                      required: [reason, text, patients, merge, split]
                      properties:
                        reason: {enum: [same_id, other_patient_ids, same_name, mixed, announced_conflict, announced_values,
                                        announced_id, announced_reversal, other]}
                        announced: {type: array, items: {type: object},
                                    description: "The alias that the hospital's system has announced, and then a former one, if any."}
                        text: {type: string, description: The reason as a sentence.}
                        patients: *patients
                        merge: {type: array, items: *id, description: The subjects of the merge that answers "one person".}
                        split: {type: array, items: *id, description: The subjects of the split that answers "different people".}
                  studies:
                    type: array
                    description: One item for each doubt about a study.
                    items:
                      type: object
                      required: [reason, text, advice, study_id, other_study_id, patients, waiting, answers]
                      properties:
                        reason: &study_doubt_reason {enum: [refiled, taken_back, statements, unfinished_import, other]}
                        text: {type: string, description: The reason as a sentence.}
                        advice: {type: string, description: What staff should do.}
                        study_id: *id
                        other_study_id: {type: string, description: "The study that has the same pictures, or empty."}
                        patients: {<<: *patients, description: "The study's patient, and then the other one whom the doubt names."}
                        waiting: {type: array, items: {type: string}, description: The reports and diagnoses that wait for the decision.}
                        answers: {type: array, items: {enum: [confirm, accept, reject]}, description: The acts that end the doubt.}
  /api/patients/changes:
    post:
      operationId: changePatients
      summary: Merge or split patients, move studies, or answer doubts about studies
      description: |
        It needs the role uploader. No original changes. A name that may mean several people is refused with the reason
        `SeveralPatients`, and `detail` lists them.

        `merge` makes one person of the subjects, who keeps the first one's id; a single subject ends a proposed split.
        `split` gives studies of one patient to a new patient, or records that several patients are different people.
        `move` gives studies to the patient `to`.
        `confirm` says that studies in doubt are right as they are filed. `accept` and `reject` say whether the reports and
        diagnoses that wait for a decision belong to their studies. For a single patient with a doubted announcement, `accept` and
        `merge` accept it, and `reject` and `split` reject it.
      parameters: [*command]
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: object, required: [act, subjects], additionalProperties: false,
                     properties: {act: {enum: [merge, split, move, confirm, accept, reject]},
                                  subjects: {type: array, minItems: 1, maxItems: 1000, items: *patient_name},
                                  to: *patient_name,
                                  preview: {type: boolean, description: Only say what would be done.}}}
      responses:
        <<: *problems
        "200":
          description: The decision, and the patients as they were before it. A preview lacks the last four keys.
          content:
            application/json:
              schema:
                type: object
                required: [act, text, patients, study_ids]
                properties:
                  act: {enum: [merge, split, move, one_person, different_people, confirm, accept, reject]}
                  text: {type: string, description: The decision as a sentence.}
                  patients: *patients
                  study_ids: {type: array, items: *id, description: "The studies that leave their patient in a split or a move, or whose doubts are answered."}
                  command_id: {type: string}
                  changed: {type: boolean}
                  patient_ids: {type: array, items: *id, description: The patients who have the studies now.}
                  remark: {type: string}
  /api/review:
    get:
      operationId: showReview
      summary: List what is painted out or held back
      description: All routes of the review need the roles uploader and reader. They omit withheld patients.
      parameters:
        - {name: samples, in: query, schema: {type: integer, minimum: 0, maximum: 16}, description: "The most pictures for each group. Default: 0."}
      responses:
        <<: *problems
        "200":
          description: The pictures by device and reason, and the diagnoses that need an approval.
          content:
            application/json:
              schema:
                type: object
                required: [waiting, groups, diagnoses]
                properties:
                  waiting: {type: integer, description: "The number of groups with held files, and of diagnoses without a verdict."}
                  groups:
                    type: array
                    items:
                      type: object
                      required: [device_id, device, reason, series, held, painted, blocked, unchanged, decision, samples]
                      properties:
                        device_id: *id
                        device: {type: string, description: "Modality, manufacturer, model and station."}
                        reason: &review_reason {enum: [none, text, head, document, unchecked, person]}
                        series: {type: integer}
                        held: {type: integer, description: The number of files that wait for a release.}
                        painted: {type: integer}
                        blocked: {type: integer}
                        unchanged: {type: integer}
                        decision: &review_decision {$ref: "#/components/schemas/ReviewDecision"}
                        samples: &review_pictures {type: array, items: {$ref: "#/components/schemas/ReviewPicture"}}
                  diagnoses:
                    type: array
                    items:
                      type: object
                      required: [diagnosis, count, verdict]
                      properties:
                        diagnosis: {type: string}
                        count: {type: integer, description: "The number of studies, series and files that have it."}
                        verdict: &review_verdict {enum: [none, release, release_unpainted, block]}
  /api/review/pictures/{id}:
    get:
      operationId: listReviewPictures
      summary: List the pictures of a device, a series or a file
      description: A device gives only its pictures in the review. A file is answered even if nothing was found in it.
      parameters:
        - {name: id, in: path, required: true, schema: *id}
        - {name: reason, in: query, schema: *review_reason, description: "Default: any."}
        - {name: after, in: query, schema: {type: string, pattern: "^[0-9a-f]{64}$"}, description: The `next` of the previous page.}
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 1000}, description: "Default: 1000."}
      responses:
        <<: *problems
        "200":
          description: One page.
          content:
            application/json:
              schema: {type: object, required: [pictures, next],
                       properties: {pictures: *review_pictures, next: {type: string, description: Empty on the last page.}}}
  /api/review/history:
    get:
      operationId: listReviewDecisions
      summary: List the latest decisions of the review
      parameters:
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 1000}, description: "Default: 100."}
      responses:
        <<: *problems
        "200":
          description: The latest first.
          content:
            application/json:
              schema:
                type: object
                required: [changes]
                properties:
                  changes:
                    type: array
                    items:
                      type: object
                      required: [command_id, person, time_milliseconds, change, scope, id, undo]
                      properties:
                        command_id: *id
                        person: {type: string}
                        time_milliseconds: {type: integer, description: Since 1970.}
                        change: {type: string}
                        scope: &review_scope {enum: [file, series, device, diagnosis]}
                        id: {type: string, description: Empty for a diagnosis.}
                        undo: {type: boolean, description: The change has taken back another one.}
  /api/review/decisions:
    post:
      operationId: decideInReview
      summary: Release, block or paint pictures, or approve a diagnosis
      description: |
        Give either `id` or `diagnosis`. The answer comes when the decision is in force for exports, researchers and other sites.

        `release` ends a hold, and the boxes are still painted. It also approves a diagnosis. `release_unpainted` leaves the text
        that the check has found readable. `block` wins against all other decisions.
      parameters: [*command]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                id: {<<: *id, description: "Of a file, a series or a device."}
                diagnosis: {type: string, minLength: 1, maxLength: 1024}
                scope: {<<: *review_scope, description: Widens the id to its series or its device.}
                verdict: *review_verdict
                add: &review_boxes {type: array, items: {$ref: "#/components/schemas/ReviewBox"}, description: Boxes to paint.}
                clear: {<<: *review_boxes, description: Regions in which found text stays readable.}
                remove: {<<: *review_boxes, description: Added or cleared boxes to take back.}
                reset: {type: boolean, description: Drop the present decision first.}
      responses:
        <<: *problems
        "200":
          description: What has changed.
          content:
            application/json:
              schema: {type: object, required: [command_id, changed, change, remark],
                       properties: {command_id: *id, changed: {type: boolean}, change: {type: string}, remark: {type: string}}}
  /api/undo:
    post:
      operationId: undo
      summary: Take back one of your own commands
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: object, required: [command], additionalProperties: false,
                     properties: {command: *digits,
                                  preview: {type: boolean, description: Only count what would be undone.},
                                  plan: {type: string, pattern: "^[0-9a-f]{64}$", description: "That of a preview. The undo fails if it would now do something else."}}}
      responses:
        <<: *problems
        "200":
          description: A change stays if someone has changed the same value since.
          content:
            application/json:
              schema: {type: object, required: [command_id, undone, staying, obstacles],
                       properties: {command_id: {type: string}, undone: {type: integer}, staying: {type: integer}, obstacles: *texts,
                                    preview: {type: object, required: [plan, removes, restores, other_changes],
                                              properties: {plan: {type: string}, other_changes: {type: integer},
                                                           removes: {type: object, properties: {files: {type: integer}, series: {type: integer}}},
                                                           restores: {type: object, properties: {files: {type: integer}, series: {type: integer}}}}}}}
  /api/export:
    post:
      operationId: export
      summary: The originals of cases as a ZIP file, at most 100,000
      description: The parameters select the cases, or else the body has ids. The id of a file means only that file.
      parameters: *selection
      requestBody: &exported
        content:
          application/json:
            schema: {type: object, required: [cases], additionalProperties: false,
                     properties: {cases: {type: array, minItems: 1, maxItems: 100000, items: *id}}}
      responses: *zip
  /api/downloads:
    post:
      operationId: makeDownload
      summary: Make a link to an export, which a browser can follow once within a minute
      parameters: *selection
      requestBody: *exported
      responses:
        <<: *problems
        "201":
          description: The path of the link, and the number and the ids of the files without a pseudonymised form.
          content: {application/json: {schema: {type: object, required: [url], properties: {url: {type: string}, left_out: {type: integer}, left_out_ids: *texts, left_out_causes: *texts,
                    left_out_cases: {type: integer}, left_out_notes: {type: integer}}}}}
  /api/cases/{id}/viewer:
    post:
      operationId: makeViewerLink
      summary: Make a link that opens the study in the site's OHIF, once; only for a session
      parameters: [{name: id, in: path, required: true, schema: *id,
                    description: "The id of a study, or of a series or file in it. A patient stands for the latest study."}]
      responses:
        <<: *problems
        "201":
          description: The link.
          content: {application/json: {schema: {type: object, required: [url], properties: {url: {type: string}}}}}
  /api/downloads/{id}:
    get: {operationId: download, summary: Follow such a link, security: [],
          parameters: [{name: id, in: path, required: true, schema: *digest,
                        description: "The secret at the end of the `url` that `POST /api/downloads` returned."}],
          responses: *zip}
  /api/findings:
    get:
      operationId: getFindings
      summary: The findings that the search learns from reports; it needs the role reader
      responses:
        <<: *problems
        "200": &findings
          description: All findings, the saved ones first, and what was learned about them.
          content:
            application/json:
              schema:
                allOf:
                  - $ref: "#/components/schemas/Learned"
                  - type: object
                    required: [findings]
                    properties:
                      findings:
                        type: array
                        items:
                          type: object
                          required: [name, text, author, source, listed, "off"]
                          properties:
                            name: {type: string}
                            text: {type: string, description: "The search by words that a report must match."}
                            author: {type: string, description: "Who has saved it, or empty."}
                            source: {type: string, description: "Its starter list or campaign; empty if it is saved."}
                            listed: {type: boolean, description: "Whether a starter list or a campaign has this name."}
                            "off": {type: boolean, description: "Whether a listed finding is switched off."}
    patch:
      operationId: changeFinding
      summary: Save, delete or restore a finding, for all readers of the site
      description: |
        Give `name`, and one of the other fields. Changing a listed finding, or that of another reader, needs the
        role uploader. A site can save 50 findings. The learning follows in the background.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [name]
              minProperties: 2
              maxProperties: 2
              additionalProperties: false
              properties:
                name: {type: string, minLength: 1, maxLength: 60, description: "Letter case does not count."}
                text: {type: string, minLength: 1, maxLength: 400, description: "Save this search by words."}
                delete: {const: true, description: "Delete the finding, or switch a listed one off."}
                restore: {const: true, description: "Give a listed finding its own words again."}
      responses: {<<: *problems, "200": *findings}
  /api/lists:
    get:
      operationId: getLists
      summary: Your lists, the latest change first
      responses:
        <<: *problems
        "200":
          description: Without their entries.
          content:
            application/json:
              schema: {type: object, required: [lists],
                       properties: {lists: {type: array, items: &list {$ref: "#/components/schemas/List"}}}}
    post:
      operationId: makeList
      summary: Make an empty list
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: object, required: [name], additionalProperties: false,
                     properties: {name: {type: string, minLength: 1, maxLength: 200}}}
      responses:
        <<: *problems
        "201": &a_list {description: The list., content: {application/json: {schema: *list}}}
  /api/lists/{id}:
    parameters: [*path_id]
    get:
      operationId: getList
      summary: A list of any reader of the site, with its entries
      responses: {<<: *problems, "200": *a_list}
    patch:
      operationId: changeList
      summary: Rename your list, or change its entries
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                name: {type: string, maxLength: 200}
                remove: {type: array, maxItems: 1000, items: *id}
                order: {type: array, maxItems: 1000, items: *id,
                        description: "Files of the list. Their entries take this order, in the places that they have."}
                put:
                  type: array
                  maxItems: 1000
                  description: Each replaces the entry of its file, or is appended. A wider id stands for the central file of each of its series.
                  items:
                    type: object
                    required: [id]
                    additionalProperties: false
                    properties:
                      id: *id
                      frame: {type: integer, minimum: 0, maximum: 1000000, description: "From 1. 0: the middle one."}
                      label: {type: string, maxLength: 200}
                      note: {type: string, maxLength: 4000}
                      view: &view
                        type: [object, "null"]
                        description: How the frame is shown. Without it, an entry keeps its view unless its frame changes. An empty one removes it.
                        additionalProperties: false
                        properties:
                          window: {type: [array, "null"], minItems: 2, maxItems: 2, items: {type: number}, description: "Centre and width; null for the file's."}
                          inverted: {type: boolean}
                          zoom: {type: number, minimum: 0.1, maximum: 100, description: 1 fits the picture.}
                          x: {type: number, minimum: -100, maximum: 100, description: "The move to the right, as a share of the picture's width."}
                          "y": {type: number, minimum: -100, maximum: 100, description: "The move down, as a share of its height."}
                          tile: {type: integer, minimum: 0, maximum: 1023, description: "The tile of a mosaic, from 0."}
                          boxes: {type: array, maxItems: 32, description: "Each is x, y, width and height in displayed pixels.",
                                  items: {type: array, minItems: 4, maxItems: 4, items: {type: integer, minimum: 0}}}
      responses: {<<: *problems, "200": *a_list}
    delete: {operationId: deleteList, summary: Delete your list, responses: *done}
  /api/datasets:
    get:
      operationId: getDatasets
      summary: All versions of the data sets, also deleted ones. Researchers get only pseudonymised sets
      parameters:
        - {name: within, in: query, schema: {type: array, maxItems: 1000, items: *id},
           description: "Only the sets with cases of these patients, studies or series. Not for researchers."}
      responses:
        <<: *problems
        "200":
          description: Without their cards.
          content:
            application/json:
              schema: {type: object, required: [datasets],
                       properties: {datasets: {type: array, items: &dataset {$ref: "#/components/schemas/Dataset"}}}}
    post:
      operationId: freezeDataset
      summary: Freeze the cases that match the filters, as the next version of a name
      description: A field that is missing is that of the last version, or the default. A request may take an hour.
      parameters:
        [*text, *find, *verdict, *modality, *plane, *body_part, *sex, *age, *since, *until, *label, *site, *collection,
         *patient, *uid, *searchable, *within]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [name]
              additionalProperties: false
              properties:
                name: {type: string, pattern: "^[A-Za-z0-9][A-Za-z0-9_.-]{0,63}$"}
                target: {type: string, minLength: 1, maxLength: 64, description: "The label to stratify by; by default diagnosis."}
                split: {type: string, description: "Percentages of train, validation and test; by default 70,15,15."}
                seed: {type: integer, minimum: 0, maximum: 4294967295}
                pseudonymised: {type: boolean, description: "A researcher's sets always are. It is not taken from the last version."}
                cases: {type: array, minItems: 1, maxItems: 100000, items: *id, description: "Only the cases of these ids."}
                request: {<<: *id, description: "Random digits. If you repeat the request with them, you get the same version."}
      responses:
        <<: *problems
        "201": &a_dataset {description: The set with its card., content: {application/json: {schema: *dataset}}}
  /api/datasets/{set}:
    parameters:
      - &path_set {name: set, in: path, required: true, schema: {type: string, minLength: 1},
                   description: "NAME for the last version, NAME:VERSION, the id, or at least 12 digits of the digest."}
    get:
      operationId: getDataset
      summary: A data set with its card
      responses: {<<: *problems, "200": *a_dataset}
    delete: {operationId: deleteDataset, summary: "Delete your set, given as NAME:VERSION", responses: *done}
  /api/datasets/{set}/cases:
    parameters: [*path_set]
    get:
      operationId: getDatasetCases
      summary: The cases that are left in a data set
      parameters:
        - {name: number, in: query, schema: {type: array, maxItems: 1000, items: {type: integer, minimum: 0, maximum: 4294967295}},
           description: "Only the cases with these numbers. The last line then has no card."}
      responses:
        <<: *problems
        "200":
          description: |
            A line of JSON for each case, as `sfmedir dataset cases --json` prints it. The last line is the set, with
            the type `dataset`; without it the answer has broken off. Fetch the files from /api/files with `frozen`.
          content: {application/x-ndjson: {schema: {type: string}}}
  /api/links:
    get:
      operationId: getLinks
      summary: Your links to studies, the latest first
      responses:
        <<: *problems
        "200":
          description: Without their addresses and codes.
          content:
            application/json:
              schema: {type: object, required: [allowed, links],
                       properties: {allowed: {type: boolean}, links: {type: array, items: &link {$ref: "#/components/schemas/Link"}}}}
    post:
      operationId: makeLink
      summary: Make a link that opens one study of your site for one recipient; an officer must have allowed links
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [id, recipient]
              additionalProperties: false
              properties:
                id: {<<: *id, description: The id of the study.}
                recipient: {type: string, minLength: 1, maxLength: 200, description: "Who gets the link. The audit keeps it."}
                days: {type: integer, minimum: 1, maximum: 30, default: 7}
      responses:
        <<: *problems
        "201": {description: The only answer with the address and the code. Pass them on separately., content: {application/json: {schema: *link}}}
  /api/links/{id}:
    delete: {operationId: revokeLink, summary: Revoke your link, parameters: [*path_short_id], responses: *done}
  /api/tokens:
    get:
      operationId: getTokens
      summary: Your tokens
      responses:
        <<: *problems
        "200":
          description: Without their secrets.
          content:
            application/json:
              schema: {type: object, required: [tokens],
                       properties: {tokens: {type: array, items: &token {$ref: "#/components/schemas/Token"}}}}
    post:
      operationId: makeToken
      summary: Make a token; only a session of the page can
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [name, roles, days]
              additionalProperties: false
              properties:
                name: {type: string, minLength: 1, maxLength: 100}
                roles: &roles {type: array, minItems: 1, maxItems: 3, items: {enum: [reader, researcher, uploader]}}
                days: {type: integer, minimum: 1, maximum: 90, description: "For how many days the token is valid."}
      responses:
        <<: *problems
        "201": {description: The only answer with the secret., content: {application/json: {schema: *token}}}
  /api/tokens/{id}:
    delete: {operationId: revokeToken, summary: Revoke your token, parameters: [*path_short_id], responses: *done}
  /api/server:
    get:
      operationId: describeServer
      summary: The site, and whether it has a login provider
      security: []
      responses:
        <<: *problems
        "200":
          description: With a provider, a browser logs in at /auth/start.
          content:
            application/json:
              schema: {type: object, required: [site, provider],
                       properties: {site: {type: string}, provider: {type: boolean}}}
  /api/session:
    get:
      operationId: getSession
      summary: Who is logged in; it does not prolong a session
      responses:
        <<: *problems
        "200":
          description: The person.
          content:
            application/json:
              schema:
                type: object
                required: [name, title, site, roles, ends_at]
                properties: {name: {type: string, description: As in the audit.}, title: {type: string},
                             viewer: {type: boolean, description: The site has an OHIF.},
                             links: {type: boolean, description: The site allows links to studies.},
                             attributes: {type: array, items: {type: object},
                                          description: "The searchable attributes: name, title, is_text and for_researchers."},
                             stand_ins: {type: array, items: {type: string},
                                         description: The origins of the site's other web servers.},
                             site: {type: string}, roles: *roles, ends_at: &time {type: string, format: date-time}}
    post:
      operationId: logIn
      summary: Exchange the secret of a link, sent as the bearer token, for a session
      responses:
        <<: *problems
        "200":
          description: The session needs both the cookie and this token.
          content:
            application/json:
              schema: {type: object, required: [token, view],
                       properties: {token: {type: string}, view: {type: string},
                                    for_stand_ins: {type: string, description: The page sends this secret to each
                                      stand-in to get its cookie. It is empty without stand-ins.}}}
        "204": {description: The page of a stand-in has got its cookie.}
    delete: {operationId: logOut, summary: End the session; the field Location may have the logout of the provider, responses: *done}

components:
  securitySchemes:
    bearer: {type: http, scheme: bearer, description: A token from the page's view Tokens.}
  responses:
    Problem: {description: An error., content: {application/problem+json: {schema: *problem}}}
  schemas:
    Problem:
      type: object
      required: [title, status, detail, advice, reason]
      properties:
        title: {type: string, description: "The name of the HTTP status."}
        status: {type: integer, description: "The HTTP status."}
        detail: {type: string, description: What has happened.}
        advice: {type: string, description: "What to do, or empty."}
        reason: {type: string, description: "A stable name such as NoPicture, or empty."}
    Case:
      type: object
      description: A series. Texts are empty if they are unknown. Those of other sites are pseudonymised.
      required: [id, file_id, study_id, patient_id,
                 site, own, patient, age, sex, date, modality, plane, body_part, study_description,
                 series_description, accession, study_uid, series_uid, file_name, format, width, height,
                 files, slices, bytes, labels]
      properties:
        id: {<<: *id, description: "Of the series. A damaged record has only the id of a file."}
        study_id: {type: string}
        patient_id: {type: string}
        file_id: {<<: *id, description: "The central file, or the one that was named or found."}
        site: {type: string, description: "The site that has stored it."}
        own: {type: boolean, description: It is of this site.}
        patient: {type: string}
        patient_name: {type: string, description: "As in DICOM. Only at the own site, and not for researchers."}
        birth_date: {type: string}
        pseudonymised: {type: boolean, description: "Ids are pseudonyms, and dates are shifted."}
        features: {<<: *objects, description: "For each key slice file_id, frame, and descriptor and embedding as signed bytes in base64. Only embeddings with the same encoder can be compared."}
        age: {type: string, description: "As in DICOM, such as 054Y."}
        sex: {type: string, description: "F, M or O."}
        date: {type: string, description: YYYY-MM-DD}
        modality: {type: string, description: "As in DICOM, such as CT."}
        plane: {type: string, description: "axial, coronal, sagittal or oblique."}
        body_part: {type: string, description: "In capitals, such as HEAD."}
        # The server adds the further attributes as keys.
        study_description: {type: string}
        series_description: {type: string}
        accession: {type: string, description: "The accession number. Only at the own site."}
        study_uid: {type: string}
        series_uid: {type: string}
        file_name: {type: string}
        format: {type: string}
        width: {type: integer, description: "In pixels."}
        height: {type: integer, description: "In pixels."}
        display_width: {type: integer, description: "With square pixels, as in a box."}
        display_height: {type: integer, description: "With square pixels, as in a box."}
        files: {type: integer, description: "The number of files in the series."}
        slices: {type: integer, description: The frames that searches find.}
        bytes: {type: integer, description: "The size of all files of the series."}
        labels: *label_values
        report: {type: string, description: All reports as one text. A line heads each draft. Not in results and lists.}
        reports:
          type: array
          description: The reports in `report`. The key is absent if there are none.
          items:
            type: object
            properties:
              status: {enum: [preliminary, final, corrected, ""], description: Empty if the source states none.}
              date: {type: string, description: "YYYY-MM-DD, or empty."}
              language: {type: string, description: "As the source states it, or empty."}
              partial: {type: boolean, description: Whether a part could not be read.}
              sections:
                type: array
                items:
                  type: object
                  properties:
                    role: {enum: [history, technique, findings, impression, other]}
                    text: {type: string}
        doubts: &study_doubts
          type: array
          description: Why the study is in doubt. The key is absent otherwise.
          items: {type: object, required: [reason, text], properties: {reason: *study_doubt_reason, text: {type: string}}}
        priors:
          type: array
          description: If requested, up to three earlier series of the same person that fit, the best one first.
          items:
            type: object
            required: [id, study_id, date, differences]
            properties:
              id: *id
              study_id: *id
              date: {type: string, description: YYYY-MM-DD}
              differences: {type: array, items: {type: string}, description: 'Such as "without contrast".'}
        no_prior:
          type: [object, "null"]
          description: Why `priors` is empty.
          properties:
            reason: {enum: [first_study, nothing_fits, no_scan, no_date, undecided, other_site]}
            detail: {type: string}
        open_doubt: {type: boolean, description: "With `priors`: staff have yet to decide which studies are of this person."}
        clauses: {type: array, items: {type: string}, description: "The clauses of its reports that match `text`. One that only a draft has begins with `[draft]`."}
        verdicts: {type: array, items: {enum: [affirmed, suspected, denied, unknown]}, description: One for each of `clauses`.}
        reason: {enum: [suspected, unknown, related], description: "Only in `apart`: why the case is no match."}
        searched_literally: {type: boolean, description: "A report is in a language without word lists, and may deny `text`."}
    ReviewBox:
      type: object
      required: [box]
      additionalProperties: false
      properties:
        box: {type: array, minItems: 4, maxItems: 4, items: {type: integer, minimum: 0}, description: "x, y, width and height in displayed pixels."}
        frame: {type: integer, minimum: 0, maximum: 1000000, description: "From 1. 0 or absent: all frames."}
        frame_width: {type: integer, minimum: 0, maximum: 1000000, description: "The size of the frame in which the box was drawn. Default: that of the named picture."}
        frame_height: {type: integer, minimum: 0, maximum: 1000000}
    ReviewDecision:
      type: object
      required: [scope, verdict, added, cleared]
      properties:
        scope: *review_scope
        verdict: *review_verdict
        added: *review_boxes
        cleared: {<<: *review_boxes, description: Regions in which found text stays readable.}
    ReviewPicture:
      type: object
      description: A file, or a whole series that is held for one reason.
      required: [file_id, series_id, device_id, device, reason, state, remark, files, series_files, frames, width, height,
                 description, date, found, painted, decisions]
      properties:
        file_id: *id
        series_id: *id
        device_id: *id
        device: {type: string}
        reason: *review_reason
        state: {enum: [unchanged, painted, held, blocked], description: What an export without names does with it.}
        remark: {type: string, description: Why it is held.}
        files: {type: integer, description: The number of files that the entry stands for.}
        series_files: {type: integer}
        frames: {type: integer}
        width: {type: integer, description: "With square pixels, as in a box."}
        height: {type: integer}
        description: {type: string}
        date: {type: string, description: YYYY-MM-DD}
        found: {<<: *review_boxes, description: What the check has found.}
        painted: {<<: *review_boxes, description: What the copy has.}
        decisions: {type: array, items: *review_decision}
    Alias:
      type: object
      description: One way in which files name a patient. Texts are empty if they are unknown.
      required: [patient, issuer, patient_name, birth_date, sex]
      properties:
        patient: {type: string, description: The Patient ID.}
        issuer: {type: string, description: The Issuer of Patient ID.}
        patient_name: {type: string, description: As in DICOM.}
        birth_date: {type: string, description: YYYYMMDD}
        sex: {type: string}
        confirmed: {type: boolean, description: "Only in `aliases`. false: only a label or Other Patient IDs state the id."}
    Patient:
      description: A person, with the keys of the present alias.
      allOf:
        - &alias {$ref: "#/components/schemas/Alias"}
        - type: object
          required: [patient_id, aliases, different_from, withheld, studies]
          properties:
            patient_id: *id
            aliases: {type: array, items: *alias}
            different_from: {type: array, items: *id, description: The patients whom staff have declared to be others.}
            withheld: {type: boolean}
            holds: {type: array, items: {type: object}, description: "The legal holds of the studies. Each has hold_id, reason, subject_id, placed_by and placed_at."}
            studies:
              type: array
              description: The latest first. A removed study has no files.
              items:
                type: object
                required: [study_id, date, description, accession, modalities, series, files, stated]
                properties: {study_id: *id, date: {type: string, description: YYYY-MM-DD}, description: {type: string},
                             accession: {type: string}, modalities: {type: array, items: {type: string}},
                             series: {type: integer}, files: {type: integer}, stated: *alias,
                             hold_ids: {type: array, items: {type: string}}, doubts: *study_doubts}
    Label:
      type: object
      required: [key, value]
      properties:
        key: {type: string}
        value: {type: string}
        level: {<<: *level, readOnly: true}
        edition: {type: string, description: "Only for a report from HL7: its id, date, status and sections, as an export has them."}
        status: {enum: [preliminary, final], description: Only in answers for the report in a file that states it.}
        frame: {type: integer, description: "Only for a label of a file, from 1."}
        box: {type: array, items: {type: integer}, minItems: 4, maxItems: 4, description: "x, y, width and height in displayed pixels."}
    Search:
      type: object
      required: [results]
      properties:
        problem: *problem
        results:
          type: array
          items:
            allOf:
              - *case
              - type: object
                required: [rank, likeness, similarity, frame, slice]
                properties:
                  rank: {type: integer}
                  likeness: {enum: [same picture, very alike, alike, hardly alike]}
                  similarity: {type: integer, description: "0 to 100. It is no probability."}
                  frame: {type: integer, description: "Of the file, from 1."}
                  slice: {type: integer, description: "Of the series, from 1."}
                  group: {type: string, description: "The value of `head` that it illustrates. Empty: only its appearance counts."}
                  clause: {type: string, description: "In the group of a finding: the clause of the report that affirms it, or the label."}
                  matched_box: {type: array, items: {type: integer}, description: "x, y, width and height of the part that matches `region`."}
                  matched_label: {type: string, description: "key=value, if a person has marked that part."}
        query:
          type: object
          properties: {file_id: {type: string, description: Empty unless it is stored.}, modality: {type: string},
                       plane: {type: string}, age: {type: string}, sex: {type: string},
                       width: {type: integer}, height: {type: integer}}
        compared_with: {type: string, description: "The query's own kind, such as axial CT, or empty."}
        uncompared_series: *uncompared
        head: {type: string, description: "The label that groups the results, `findings`, or empty."}
        findings:
          type: object
          description: Present if the groups are findings of reports. One group is then `no listed finding`.
          properties:
            kind: {type: string, description: "The kind of picture, such as chest X-ray."}
            plausible: {<<: *texts, description: "The findings that have a group."}
            used: {<<: *texts, description: "All findings that the search can offer for this kind."}
            caution: {type: string, description: "The sentence to show with the results."}
        encoder: {type: string, description: "The encoder that has ranked the query's own kind, or empty."}
        not_compared:
          type: object
          description: What meets the filter, but was not compared.
          properties:
            between_key_slices: {type: boolean, description: "Series with several slices were compared only by their key slices."}
            mosaic_tiles: {type: boolean, description: "Stored mosaics were compared only by their middle tile."}
            edges: {type: boolean, description: "An encoder of this search sees only the centre of a picture."}
            mask_series: {type: integer, description: "Series that were taken for masks; at most 1000."}
            unindexed_files: {type: integer, description: "Stored files of any kind that the index lacks so far."}
        remarks:
          type: array
          items: {enum: [nothing_alike, nearly_constant, may_be_manipulated, no_encoder, region_ignored,
                         encoder_failed, example_ignored, only_noise, middle_tile, taken_for_ct, groups_pending,
                         roughly_compared, incomplete]}
    Learned:
      type: object
      required: [cards, learning, obstacle]
      properties:
        learning: {type: boolean, description: "Whether the cards lack recent changes."}
        obstacle: {type: string, description: "Why nothing, or not everything, is learned; or empty."}
        cards:
          type: array
          description: One for each kind of picture with reports.
          items:
            type: object
            required: [kind, patients, obstacle, findings]
            properties:
              kind: {type: string}
              patients: {type: integer}
              obstacle: {type: string, description: "Why the kind has no head now, or empty."}
              findings:
                type: array
                items:
                  type: object
                  properties:
                    name: {type: string}
                    present: {type: integer, description: "The patients with the finding."}
                    absent: {type: integer, description: "The patients without it."}
                    unknown: {type: integer, description: "The patients with a suspicion, or a report that was not understood."}
                    auroc: {type: [number, "null"], description: "Of the pictures, for new patients of one device, projection and site. Null with too few patients."}
                    auroc_without: {type: [number, "null"], description: "Of device, projection and site alone."}
                    used: {type: boolean}
                    obstacle: {type: string, description: "Why searches do not offer it, or empty."}
                    campaign: {type: string, description: "The campaign whose pooled head predicts it, or empty."}
    List:
      type: object
      required: [id, name, author, own, cases, changed_at]
      properties:
        id: *id
        name: {type: string}
        author: {type: string}
        own: {type: boolean, description: "You are its author."}
        cases: {type: integer, description: "The number of its entries."}
        changed_at: *time
        entries:
          type: array
          items:
            type: object
            required: [case, frame, label, note]
            properties: {case: *case, frame: {type: integer}, label: {type: string}, note: {type: string}, view: *view}
    Link:
      type: object
      required: [id, study_id, recipient, created_at, ends_at, wrong_codes, locked]
      properties: {id: *short_id, study_id: *id, recipient: {type: string}, created_at: *time, ends_at: *time,
                   wrong_codes: {type: integer}, locked: {type: boolean, description: It has had ten wrong codes.},
                   case: {anyOf: [*case, {type: "null"}], description: "In the list: a series of the study, or null if the link opens nothing."},
                   url: {type: string}, code: {type: string}}
    Dataset:
      type: object
      description: The keys from `cases` on are the card. They describe the cases that are left.
      required: [type, id, name, version, digest, author, own, frozen_at, frozen_cases, target, multilabel, shares, seed,
                 pseudonymised, filters, deleted]
      properties:
        type: {const: dataset}
        id: {type: string, pattern: "^[0-9a-f]{16}$"}
        name: {type: string}
        version: {type: integer}
        digest: {type: string, description: "The SHA-256 to cite. It covers files, labels, persons and parts."}
        author: {type: string}
        own: {type: boolean, description: "You are its author."}
        frozen_at: *time
        frozen_cases: {type: integer}
        target: {type: string}
        multilabel: {type: boolean, description: "A case has several values of the target."}
        shares: &parts {type: object, required: [train, validation, test],
                        properties: {train: {type: integer}, validation: {type: integer}, test: {type: integer}}}
        seed: {type: integer}
        pseudonymised: {type: boolean}
        filters: {type: array, items: {type: string}, description: "Without the values that may name a person."}
        deleted: {type: boolean}
        cases: *parts
        persons: *parts
        files: {type: integer}
        slices: {type: integer}
        classes: {type: array, items: {type: string}, description: "The target's values by their numbers; empty if none of their cases is left."}
        dropped: {type: integer, description: "The frozen cases that are erased, withheld or held back."}
        present_digest: {type: string, description: "It equals `digest` unless cases have dropped out."}
        counts:
          type: array
          items:
            type: object
            required: [property, value, further_values, cases]
            properties: {property: {enum: [label, modality, device, site, year]}, value: {type: string},
                         further_values: {type: integer, description: "If not 0, the sum of so many rare values."}, cases: *parts}
        left_out:
          type: array
          items: {type: object, required: [reason, cases, text],
                  properties: {reason: {type: string}, cases: {type: integer}, text: {type: string}}}
        shortcuts:
          type: array
          description: How well the device or the site alone predicts each value of the target for new patients.
          items: {type: object, required: [property, value, auroc, predicts],
                  properties: {property: {enum: [device, site]}, value: {type: string}, auroc: {type: number}, predicts: {type: boolean}}}
        joined_persons: {type: integer, description: "Patients who share a part for a near copy or a proposed merge."}
        moved_persons: {type: integer, description: "Patients who had another part in an earlier version."}
        crossing_persons: {type: integer, description: "Patients who are in several parts, because they were merged since."}
        unembedded_cases: {type: integer, description: "Cases that were compared without an embedding."}
        warnings: {type: array, items: {type: string}}
    Token:
      type: object
      required: [id, name, roles, created_at, used_at, ends_at]
      properties: {id: *short_id, name: {type: string}, roles: *roles, created_at: *time, used_at: *time,
                   ends_at: *time, token: {type: string}}
