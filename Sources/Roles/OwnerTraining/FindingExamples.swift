import Base
import Cases
import Enrollment
import ImagePipeline
import Keys
import Messages
import OwnerCore
import RPC
import Similarity
import SiteMessages
import SiteRules
import Words

/// The stored pictures with which a site takes part in a campaign for a head of findings: one of
/// each patient with a report (docs/design/federation.md#8-heads).
struct FindingExamples: HeadContribution {
  private let question: HeadQuestion
  private let pixelChecks: PixelCheckSource
  /// The pictures in the sums.
  private var learned: [FindingExample] = []
  /// The pictures of the patients from whom no pooled head learns.
  private var heldOut: [FindingExample] = []
  private var sums: FindingSums?
  private(set) var report = HeadAnswer()
  private(set) var sources: [[UInt8]] = []

  var pictureCount: Int { learned.count }
  var moments: [Float] { sums?.moments ?? [] }

  /// Collects the pictures from the owner's records, as far as the gate admits them.
  init(for question: HeadQuestion, at owner: Owner, _ pixelChecks: PixelCheckSource) async throws {
    self.pixelChecks = pixelChecks
    self.question = question
    let encoders = owner.models.encoders.all
    guard let encoder = encoders.first(where: { $0.version.hasPrefix(question.encoder) }) else {
      report.obstacle =
        "\(owner.identity.node) does not use the encoder \(question.encoder.prefix(16))"
      return
    }
    let list = StarterList.all.first { $0.name == question.kind }
    let findings = zip(question.classes.map(FindingDefinition.name), question.words).map {
      name, words in
      let listed = words.isEmpty ? list?.findings.first { $0.name == name } : nil
      return listed ?? FindingDefinition(name: name, words: words)
    }
    if let unknown = findings.first(where: \.isOff) {
      report.obstacle = "the terms must give the words of '\(unknown.name)'; no starter list has it"
      return
    }
    let reader = try await compute { FindingReader(findings) }
    var patients: Set<UInt64> = []
    let most = min(Int(question.maximumPictures), Head.maximumPictures)
    for coding in try await owner.codingCounts().compactMap(\.coding)
    where coding.encoder == encoder.id {
      let request = ListRecordsRequest(selection: .coding(coding), withoutRegions: true)
      try await owner.forEachPage(request) { records in
        var views: [CaseView] = []
        for record in records {
          guard let view = try? await CaseView(record, keys: owner.keys),
            PictureKind(view.summary.common?.dicom).title == question.kind
          else { continue }
          views.append(view)
        }
        let draft = try Draft(at: owner, .background())
        try await draft.load(views.map(\.lineage.study.bytes), .objects)
        for view in views where learned.count < most && !patients.contains(view.patientNumber) {
          if try await add(view, encoder: encoder.id, reader, draft) {
            patients.insert(view.patientNumber)
          }
        }
        return learned.count < most
      }
    }
    try await applyMinimums()
  }

  /// Adds the middle picture of an object. Returns false if it gives no example.
  private mutating func add(
    _ view: CaseView, encoder: UInt64, _ reader: FindingReader, _ draft: Draft
  ) async throws -> Bool {
    let embeddings = view.embeddings(of: encoder)
    let labels = view.labels(of: view.picturedFiles.first)
    let reports = Self.reports(in: draft.found.objects(of: .study(view.lineage.study)))
    let numbers = Array(reader.findings.indices)
    let known = try await compute {
      zip(reader.labels(on: numbers, among: labels), reader.verdicts(on: numbers, in: reports))
        .map { ($0?.verdict ?? $1).isPresent }
    }
    guard !embeddings.isEmpty, known.contains(where: { $0 != nil }),
      let setup = PictureSetup.values(of: view.entryOfPatient, labels: labels)
    else {
      report.unlabelled += 1
      return false
    }
    if let refusal = try await pixelChecks.refusalForCampaigns(
      of: view.picturedFiles, in: view, .background())
    {
      if refusal == .withheld { report.withheld += 1 } else { report.held += 1 }
      return false
    }
    let example = FindingExample(
      embedding: embeddings[embeddings.count / 2], patient: view.patientNumber, findings: known,
      setup: setup + ["\(reports.isEmpty)"])
    if FindingExample.isHeldOut(example.patient) {
      heldOut.append(example)
    } else {
      learned.append(example)
      sources += HeadExamples.names(in: view, view.record)
    }
    return true
  }

  /// Returns the reports in a study's objects, without those that another one replaces. Of a long
  /// report they have only the beginning, which can affirm a finding, but not exclude one.
  private static func reports(in objects: [FoundObject]) -> [SectionedReport] {
    let labels = objects.compactMap(\.view).filter { $0.visibleFiles > 0 }.flatMap { view in
      let files = view.record.files.filter { !view.hidden.contains($0.number) }
      return ([nil] + files.map { FileID($0.fileID) }).flatMap(view.reports)
    }
    let replaced = Set(
      labels.compactMap(\.edition).flatMap { edition in edition.replaces.filter { $0 != edition.id }
      })
    var seen: Set<SectionedReport> = []
    return labels.filter { !replaced.contains($0.edition?.id ?? "") }
      .sorted { ($0.edition?.date ?? "", $0.value) < ($1.edition?.date ?? "", $1.value) }
      .map { SectionedReport(text: $0.value, edition: $0.edition) }
      .filter { seen.insert($0).inserted }
  }

  /// Sums the pictures, without the findings whose sums would reveal single patients.
  private mutating func applyMinimums() async throws {
    let fewest = Int(question.minimumClassPatients)
    let pooled = try await compute { [learned] in
      FindingSums.pooling(learned, fewestPatients: fewest)
    }
    report.allPictures = UInt32(learned.count)
    report.pictures = question.classes.indices.map { finding in
      guard finding < pooled.hasFinding.count, pooled.hasFinding[finding] else { return 0 }
      return UInt32(learned.count { $0.findings[finding] == true })
    }
    let distinct = Set(learned.map(\.embedding.values)).count
    let needed = max(Embedding.count, Int(question.minimumPatients))
    guard distinct < needed else {
      sums = pooled.sums
      return
    }
    report.obstacle =
      "the sums need different pictures of \(needed) patients with a report, besides the quarter"
      + " that validates the head; this site has \(distinct) within the terms' weight_cap of"
      + " \(question.maximumPictures)"
      + (report.held == 0 ? "" : ", and the gate holds \(report.held) pictures back")
  }

  func validate(pooled moments: [Float], _ facts: PooledSums) -> HeadValidation? {
    FindingSums(
      moments: moments, pictures: Int(facts.pictures), findings: question.classes.count,
      error: Double(bitPattern: facts.roundingError)
    ).map { sums in
      let measured = sums.validations(on: heldOut).filter { $0.auroc != nil }
      let count = Double(max(1, measured.count))
      return HeadValidation(
        queries: measured.isEmpty ? 0 : heldOut.count,
        precision: measured.compactMap(\.auroc).reduce(0, +) / count,
        precisionWithout: measured.map(\.aurocWithout).reduce(0, +) / count, margin: 0)
    }
  }
}
