import Base
import Cases
import Catalogue
import ImagePipeline
import Messages
import Similarity
import SiteMessages
import UserCore
import Words

/// One pass over the reports of an index, which fits a head for each kind of picture
/// (docs/design/search.md#learning-from-reports). It reads the index in small pages, so that
/// queries go on.
struct FindingLearner {
  let index: VisibleIndex
  let models: ModelSet
  let site: String
  private(set) var learned: LearnedFindings

  /// A picture with its series.
  private struct Picture {
    let embedding: Embedding
    let series: FindingCase
    /// The number of the picture's look, if that is too rare for a head of its own; otherwise 0.
    var rareLook = 0
  }

  /// The most series of one kind, and of all kinds, that a pass reads. They are the latest ones.
  private static let maximumOfKind = 20_000
  private static let maximumSeries = 200_000
  private static let maximumKinds = 32
  private static let pageRows = 200
  /// The fewest patients with which pictures of one look get a head of their own.
  private static let fewestOfLook = 2 * FindingValidation.fewestPatients

  init(_ start: LearnedFindings, index: VisibleIndex, models: ModelSet, site: String) {
    learned = start
    self.index = index
    self.models = models
    self.site = site
  }

  mutating func run() async throws {
    let (all, isWhole) = try await walk()
    let names = Set(all.values.joined().map(\.reports))
    learned.verdicts = learned.verdicts.filter { names.contains($0.key) }
    let largest = all.filter { $1.contains { !$0.reports.isEmpty } }
      .sorted { ($1.value.count, $0.key.title) < ($0.value.count, $1.key.title) }
    for (kind, series) in largest.prefix(Self.maximumKinds) {
      let lists = StarterList.all.filter { $0.kind.isCompatible(with: kind) }
      let numbers = learned.findings.numbers(of: lists)
      if numbers.isEmpty { continue }
      var bySlot: [UInt8: [Picture]] = [:]
      for first in stride(from: 0, to: series.count, by: Self.pageRows) {
        let page = Array(series[first...].prefix(Self.pageRows))
        try Task.checkCancellation()
        try await learned.read(page, for: numbers, in: index)
        let pictures = try await index.learnedPictures(of: page)
        for (one, entries) in zip(page, pictures) {
          for entry in entries {
            guard let embedding = entry.embedding else { continue }
            bySlot[entry.place.encoder, default: []].append(
              Picture(embedding: embedding, series: one))
          }
        }
      }
      for (slot, pictures) in bySlot.sorted(by: { $0.key < $1.key }) {
        for (look, own) in try await looks(of: pictures, kind, slot: slot) {
          var new = try await fit(kind, slot: slot, look, own, among: lists)
          if !isWhole || series.count == Self.maximumOfKind { try await addOlderSeries(to: &new) }
          if !new.numbers.isEmpty { learned.kinds.append(new) }
        }
      }
    }
  }

  /// Returns the latest series of each kind that have a report or the label of a finding, and
  /// whether the pass has seen all such series.
  private mutating func walk() async throws -> ([PictureKind: [FindingCase]], isWhole: Bool) {
    var all: [PictureKind: [FindingCase]] = [:]
    var position: Int64 = 0
    let keys = [Label.report] + learned.findings.labelKeys
    for _ in 0..<Self.maximumSeries / Self.pageRows {
      try Task.checkCancellation()
      let page = try await index.findingCases(
        withAnyOf: keys, after: position, limit: Self.pageRows)
      guard let last = page.last else { return (all, true) }
      position = last.position
      for series in page where all[series.kind]?.count ?? 0 < Self.maximumOfKind {
        if series.setup == nil {
          learned.waitingSeries += 1
        } else {
          all[series.kind, default: []].append(series)
        }
      }
    }
    return (all, false)
  }

  /// Divides the pictures of a kind by their looks. Rare looks join the largest one, but queries
  /// with such a look get no head.
  private func looks(of pictures: [Picture], _ kind: PictureKind, slot: UInt8) async throws -> [(
    PictureLook, [Picture]
  )] {
    let spread = models.encoders.all[Int(slot)].spread
    let embeddings = pictures.map(\.embedding)
    var found: [(PictureLook, [Picture])] = []
    let looks = await blocking {
      PictureLook.all(of: embeddings, spread: spread, areOneKind: kind.isStated)
    }
    for (number, look) in looks.enumerated() {
      let own = look.members.map { pictures[$0] }
      if number == 0 || Set(own.map(\.series.patient)).count >= Self.fewestOfLook {
        found.append((look, own))
      } else {
        found[0].1 += own.map {
          Picture(embedding: $0.embedding, series: $0.series, rareLook: number)
        }
      }
    }
    return found
  }

  /// Returns the starter list of some pictures. If they do not state their kind fully, it is the
  /// list whose findings their reports name most often.
  private func list(for kind: PictureKind, _ pictures: [Picture], among lists: [StarterList])
    -> StarterList?
  {
    if let stated = lists.first(where: { $0.kind == kind }) { return stated }
    let active = learned.findings.active
    let mentions = lists.map { list in
      let numbers = active.indices.filter { active[$0].source == list.name }
      return pictures.reduce(0) { sum, picture in
        let known = learned.verdicts[picture.series.reports]
        return sum + numbers.count { [.affirmed, .suspected, .denied].contains(known?[$0]) }
      }
    }
    return zip(lists, mentions).first { $1 > 0 && $1 == mentions.max() }?.0 ?? nil
  }

  private func fit(
    _ kind: PictureKind, slot: UInt8, _ look: PictureLook, _ pictures: [Picture],
    among lists: [StarterList]
  ) async throws -> LearnedFindings.Kind {
    let list = list(for: kind, pictures, among: lists)
    let numbers = learned.findings.numbers(of: list.map { [$0] } ?? [])
    let pooled = pooledOutputs(for: numbers, of: [kind.title, list?.name ?? ""], slot: slot)
    let earlier = learned.kinds.count { $0.kind == kind }
    let title = kind.title + (earlier == 0 ? "" : " (\(earlier + 1))")
    let known = learned
    return await blocking {
      var new = LearnedFindings.Kind(kind: kind, slot: slot, look: look, numbers: numbers)
      let examples = pictures.map { picture in
        let series = picture.series
        // Cases that people have labelled are often a selection.
        let further = ["\(picture.rareLook)", "\(series.reports.isEmpty)"]
        return FindingExample(
          embedding: picture.embedding, patient: series.patient,
          findings: known.verdicts(on: numbers, of: series).map(\.isPresent),
          setup: (series.setup ?? []) + further)
      }
      new.head = FindingHead(examples, pooled: pooled)
      new.describe(title, examples, pictures.map(\.series), known)
      return new
    }
  }

  private func pooledOutputs(for numbers: [Int], of kinds: [String], slot: UInt8)
    -> [FindingHead.Pooled]
  {
    let names = numbers.map { learned.findings.active[$0].name }
    let version = models.encoders.all[Int(slot)].version
    let fitting = models.pooledFindings.filter {
      kinds.contains($0.facts.kind) && version.hasPrefix($0.facts.encoder)
    }
    return fitting.flatMap { head in
      head.facts.names.enumerated().compactMap { output, name in
        names.firstIndex(of: FindingDefinition.name(from: name)).map {
          head.output(output, as: $0, at: site)
        }
      }
    }
  }

  /// Lets the groups of a kind also have the series that the pass has not read. The text index
  /// says which findings these have.
  private func addOlderSeries(to kind: inout LearnedFindings.Kind) async throws {
    guard !kind.series.isEmpty else { return }
    var read = SeriesSet()
    for mark in kind.marks { read.insert(mark.number) }
    var others = try await index.seriesWithReport()
    others.subtract(read)
    for finding in Set(kind.telling).union(kind.series.keys).sorted() {
      let words = learned.findings.active[kind.numbers[finding]].words
      // The words of a pooled head may be more than a filter takes.
      var affirming = (try? await index.seriesWithReport(affirming: words)) ?? SeriesSet()
      affirming.subtract(read)
      kind.series[finding]?.formUnion(affirming)
      if kind.telling.contains(finding) { others.subtract(affirming) }
    }
    kind.withoutFinding.formUnion(others)
  }
}

extension LearnedFindings.Kind {
  /// Sets the card, and notes the series of each group.
  ///
  /// - Parameter sources: the series of each example.
  fileprivate mutating func describe(
    _ title: String, _ examples: [FindingExample], _ sources: [FindingCase],
    _ learned: LearnedFindings
  ) {
    guard let head else { return }
    let patients = Set(examples.map(\.patient)).count
    card = FindingCard(kind: title, patients: UInt32(patients))
    card.findings = head.validations.enumerated().map { finding, figures in
      FindingStatus(
        name: learned.findings.active[numbers[finding]].name, present: UInt32(figures.present),
        absent: UInt32(figures.absent),
        unknown: UInt32(patients - figures.present - figures.absent),
        auroc: figures.auroc.map { max(1, UInt32(1e6 * $0)) } ?? 0,
        aurocWithout: figures.auroc == nil ? 0 : UInt32(1e6 * figures.aurocWithout),
        obstacle: figures.obstacle?.rawValue ?? "", campaign: head.campaigns[finding] ?? "")
    }
    telling = numbers.indices.filter { 10 * head.validations[$0].absent >= patients }
    for finding in head.used { series[finding] = SeriesSet() }
    let free = zip(examples, sources).filter { lacksFindings($0.0.findings, isNormal: true) }
    needsNormalReport = 10 * free.count { learned.readsAsNormal($0.1) } >= free.count
    var seen: Set<UInt32> = []
    for (example, source) in zip(examples, sources) where seen.insert(source.mark.number).inserted {
      marks.append(source.mark)
      for finding in series.keys where example.findings[finding] == true {
        series[finding]?.insert(source.mark.number)
      }
      if lacksFindings(example.findings, isNormal: learned.readsAsNormal(source)) {
        withoutFinding.insert(source.mark.number)
      }
    }
  }

  /// Returns whether a case is known to have none of the findings.
  ///
  /// - Parameter isNormal: whether its reports read as normal.
  func lacksFindings(_ known: [Bool?], isNormal: Bool) -> Bool {
    telling.allSatisfy { known[$0] == false } && known.contains(false)
      && (isNormal || !needsNormalReport)
  }
}
