import Base
import Catalogue
import Messages
import RPC

/// Answers `ListSeries` from the catalogue.
struct SeriesListing {
  private let call: ServerCall<ListSeriesRequest, ListSeriesReply>
  private let request: ListSeriesRequest
  private let view: CatalogueView
  private var index: CatalogueIndex { view.index }
  private var reply = ListSeriesReply()
  private var replyBytes = 0
  /// The listed series by their numbers, and their patients and studies.
  private var numbers: Set<UInt32> = []
  private var patients: Set<PatientID> = []
  private var studies: Set<StudyID> = []
  private var files: UInt64 = 0
  private var omittedFiles: UInt64 = 0

  /// With one more item, a message still fits into a frame.
  private static let maximumReplyBytes = 256 << 10

  private init(
    call: ServerCall<ListSeriesRequest, ListSeriesReply>, request: ListSeriesRequest,
    view: CatalogueView
  ) {
    self.call = call
    self.request = request
    self.view = view
  }

  static func run(_ call: ServerCall<ListSeriesRequest, ListSeriesReply>, at user: ImageUser)
    async throws
  {
    let request = try await call.receiveMessage()
    let site = call.context.identity.roles.contains(.reader) ? nil : user.site
    let condition = try Condition(request.filter ?? SeriesFilter(), site: site)
    let subjects = try CatalogueView.subjects(request.ids)
    let access = CaseAccess(
      user: user, context: call.context, showsWithheld: request.filter?.consented != true,
      maximumAgeMilliseconds: request.maximumAgeMilliseconds, use: request.recent ? .glance : .exact
    )
    let view = try await CatalogueView(current: access)
    var listing = SeriesListing(call: call, request: request, view: view)
    if request.ids.isEmpty {
      try await listing.add(meeting: view.narrowed(condition, to: request.filter?.ids ?? []))
    } else {
      try await listing.add(subjects, at: site)
    }
    listing.reply.listed = SubjectCounts(
      patients: UInt64(listing.patients.count), studies: UInt64(listing.studies.count),
      series: UInt64(listing.numbers.count), files: listing.files)
    listing.reply.asOfMilliseconds = access.asOfMilliseconds
    listing.reply.omittedFiles = listing.omittedFiles
    try await call.send(listing.reply)
  }

  private mutating func add(meeting condition: Condition) async throws {
    var left = request.limit == 0 ? Int.max - 1 : Int(request.limit)
    var position = Int64(min(request.after, 1 << 62))
    while true {
      // One more row shows whether the limit cuts the list.
      let wanted = min(left + 1, CatalogueView.pageRows)
      let rows = try await view.series(meeting: condition, after: position, limit: wanted)
      for row in rows.prefix(left) {
        try await add(row.entry, number: row.number)
        position = row.position
      }
      if rows.count > left { reply.next = UInt64(position) }
      guard rows.count <= left, rows.count == wanted else { break }
      left -= rows.count
    }
    if request.withCounts { reply.counts = try await index.counts(meeting: condition) }
  }

  /// - Parameter site: admits only the series of this site.
  private mutating func add(_ subjects: [Subject], at site: String?) async throws {
    let view = view
    for subject in subjects {
      try await view.forEachSeries(of: subject) { entry, number in
        guard site == nil || site == entry.central?.site,
          subject.level == .file || !numbers.contains(number)
        else { return }
        try await add(entry, number: number)
      }
    }
  }

  private mutating func add(_ entry: SeriesEntry, number: UInt32) async throws {
    if numbers.insert(number).inserted { files += entry.files }
    if let patient = PatientID(entry.central?.patientID ?? []) { patients.insert(patient) }
    if let study = StudyID(entry.central?.studyID ?? []) { studies.insert(study) }
    try await add(.series(entry), naming: request.withFiles ? nil : entry.central)
    guard request.withFiles else { return }
    let isNamed = !request.ids.isEmpty || request.filter?.names.isEmpty == false
    let found = try await view.files(ofSeries: number, isBrief: !isNamed)
    if view.access.isOffline { omittedFiles += entry.files - min(entry.files, UInt64(found.count)) }
    for file in found { try await add(.file(file), naming: file) }
  }

  private mutating func add(_ item: ListedItem.Item, naming file: FileEntry?) async throws {
    if replyBytes >= Self.maximumReplyBytes {
      try await call.send(reply)
      (reply, replyBytes) = (ListSeriesReply(), 0)
    }
    let listed = ListedItem(item: item)
    reply.items.append(listed)
    replyBytes += listed.encodedByteCount
    if let file { call.context.audit(files: [file.fileID]) }
  }
}
