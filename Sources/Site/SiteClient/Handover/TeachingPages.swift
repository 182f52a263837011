import Base
import Cases
import Messages
import RPC
import SiteMessages

/// A list as pages that need no server. Everything on them has passed the gate for research
/// (docs/use/handover.md#teaching-pages).
package struct TeachingPages: BrowsableExport {
  private struct Case: Sendable {
    let facts: String
    let title: String
    let diagnosis: String
    let note: String
    let view: KeptView
    /// The kept frame with its neighbours, and its place among them.
    let slides: [Slide]
    let start: Int
    let ids: [[UInt8]]
  }

  package let plan: Export
  package var name: String { "teaching-pages" }
  /// The files of the list's entries that have no page: the gate holds them back, or they have no
  /// picture.
  package private(set) var leftOut: [[UInt8]] = []
  /// The number of titles and notes that stay at the site, including the list's name.
  package private(set) var leftOutNotes = 0
  private var title = "Teaching cases"
  private var cases: [Case] = []

  /// The number of slices on each side of the kept one.
  private static let neighbours = 40

  package var caseCount: Int { cases.count }

  /// Plans the pages.
  ///
  /// - Parameter approvesNotes: whether titles and notes leave although they have unknown words.
  package init(
    of list: CaseList, approvesNotes: Bool, maximumFiles: UInt64 = .max, at site: Site,
    waiting: (UInt64) -> Void = { _ in }
  ) async throws {
    plan = try await Export(
      .list(list), pseudonymised: true, maximumFiles: maximumFiles, at: site, waiting: waiting)
    let approval = "approved the notes of the list \(list.listID.hex) for teaching pages"
    let audited = approvesNotes ? site.with(reason: approval) : site
    var named = try await audited.series(of: list.entries.map(\.fileID)).compactMap(\.central)
    // The entry of a series has the patient's aliases, and that of a file the file's own values.
    let centrals = try await site.series(of: named.map(\.seriesID)).compactMap(\.central)
    let records = Dictionary(centrals.map { ($0.seriesID, $0.patient) }) { $1 }
    for index in named.indices { named[index].patient = records[named[index].seriesID] ?? nil }
    let notes = TeachingNotes(of: named, isApproved: approvesNotes)
    let entries = Dictionary(list.entries.map { ($0.fileID, $0) }) { $1 }
    var found: [[UInt8]: Case] = [:]
    for page in plan.pages {
      for series in try await plan.series(of: page, at: site) {
        let slides = series.slides
        for file in series.files {
          guard let entry = entries[file.fileID] else { continue }
          found[file.fileID] = makeCase(entry, file, among: slides, notes)
        }
      }
    }
    cases = list.entries.compactMap { found[$0.fileID] }
    leftOut = list.entries.map(\.fileID).filter { found[$0] == nil }
    if notes.admits(list.name, on: nil) { title = list.name } else { leftOutNotes += 1 }
  }

  /// - Parameter file: the entry's file in its pseudonymised form.
  private mutating func makeCase(
    _ entry: CaseListEntry, _ file: FileEntry, among slides: [Slide], _ notes: TeachingNotes
  ) -> Case? {
    let own = slides.indices.filter { slides[$0].file.bytes == entry.fileID }
    let middle = file.metadata?.frameGeometry.map { UInt32($0.middles[0] + 1) }
    let frame = entry.frameNumber == 0 ? middle : entry.frameNumber
    let place = frame.map { number in own.first { slides[$0].frame == number } }
    guard let place = place ?? own.dropFirst(own.count / 2).first else { return nil }
    let texts = [entry.label, entry.note].map {
      $0.isEmpty || notes.admits($0, on: entry.fileID) ? $0 : nil
    }
    leftOutNotes += texts.count { $0 == nil }
    let row = CaseSummary(SeriesEntry(central: file))
    let years = row.dicom.age.last == "Y" ? Int(row.dicom.age.dropLast()) : nil
    let facts = [
      row.plainModality, row.dicom.bodyPart.lowercased(), row.dicom.plane,
      years.map { $0 >= 90 ? "90 years or more" : "\($0)\u{A0}years" } ?? "",
      ["F": "female", "M": "male"][row.dicom.sex] ?? "",
    ]
    let first = max(0, place - Self.neighbours)
    return Case(
      facts: facts.distinct.joined(separator: " · "), title: texts[0] ?? "",
      diagnosis: row.metadata.labels.values(of: Label.diagnosis).joined(separator: ", "),
      note: texts[1] ?? "", view: entry.view ?? KeptView(),
      slides: Array(slides[first...].prefix(place - first + 1 + Self.neighbours)),
      start: place - first, ids: file.subjectIDs)
  }

  package func write(to zip: ZipStream, from caller: Site) async throws -> BrowsableCounts {
    let site = caller.with(purpose: .research)
    var counts = BrowsableCounts()
    var cards: [Markup] = []
    for (index, one) in cases.enumerated() {
      let requests = one.slides.map { slide in
        var request = slide.request(among: one.slides.count)
        request.windowCenter = one.view.windowCenter
        request.windowWidth = one.view.windowWidth
        return request
      }
      let drawn = try await zip.addPictures(requests, in: "pictures/\(index + 1)", from: site)
      let sources = drawn.compactMap { $0?.path }
      guard let key = drawn[one.start] else {
        let id = one.slides[one.start].file
        throw RPCError(.cannotConvert, "the picture \(id) cannot be drawn; take it off the list")
      }
      let stack = PictureStack(
        sources: sources, start: drawn[..<one.start].count { $0 != nil }, caption: "",
        failure: "The picture is not here. Unpack the whole ZIP file, and open it from there.",
        kept: (one.view, key.header))
      try await zip.add(page(at: index, stack), named: Self.path(at: index))
      cards.append(
        """
        <a href="\(Self.path(at: index))">
        <div class="stage\(one.view.isInverted ? " inverted" : "")">\
        <img src="\(key.path)" alt="" loading="lazy"></div>
        <h3>Case \(index + 1)</h3><p class="muted">\(one.facts)</p>
        </a>

        """)
      counts.ids.formUnion(one.ids)
      counts.pictures += sources.count
      counts.undrawn += drawn.count - sources.count
    }
    let index: Markup = """
      <header>
      <h1>\(title)</h1>
      <p class="muted">\(cases.count) \(cases.count == 1 ? "case" : "cases") for teaching. \
      Not for diagnosis.</p>
      </header>
      <div class="grid small">
      \(cards)
      </div>
      """
    try await zip.add(index.page(titled: title), named: "index.html")
    try await zip.finish()
    return counts
  }

  private static func path(at index: Int) -> String { "case-\(index + 1).html" }

  private func page(at index: Int, _ stack: PictureStack) -> [UInt8] {
    let one = cases[index]
    func button(_ text: String, to place: Int) -> Markup {
      Markup("<a class=\"button\" href=\"\(Self.path(at: place))\">\(text)</a>")
        .only(if: cases.indices.contains(place))
    }
    let headings = [one.title, one.diagnosis].distinct
    let answer: Markup = """
      <details>
      <summary>Show the answer</summary>
      \(headings.prefix(1).map { Markup("<h2>\($0)</h2>") })
      \((headings.dropFirst() + [one.note].distinct).map { Markup("<p class=\"text\">\($0)</p>") })
      </details>
      """
    let content: Markup = """
      <nav class="row">
      <a class="gap" href="index.html">All cases: \(title)</a>
      \(button("Previous case", to: index - 1))\(button("Next case", to: index + 1))
      </nav>
      <div class="case">
      \(stack.markup)
      <section class="box">
      <header>
      <h1>Case \(index + 1) of \(cases.count)</h1>
      <p class="muted">\(one.facts)</p>
      </header>
      \(answer.only(if: !headings.isEmpty || !one.note.isEmpty))
      </section>
      </div>
      """
    return content.page(titled: "Case \(index + 1)")
  }
}
