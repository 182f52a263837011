import Base
import BoundedCache
import Keys
import Messages
import RPC
import SiteMessages
import SiteRules

/// Gets the findings of a series for a daemon that has one of its records.
package final class PixelCheckSource: Sendable {
  private let rows: SiteRows
  private let known = Locked(BoundedCache<SeriesID, CheckedPixels>(capacityBytes: 16 << 20))

  /// - Parameter keys: keys that open the site's originals.
  package init(site: String, keys: KeySource, master: ServiceClient) {
    rows = SiteRows(site: site, keys: keys, master: master)
  }

  /// Returns the findings of the object's series, or nil if it has none.
  package func findings(in view: CaseView, _ context: CallContext) async throws -> CheckedPixels? {
    guard view.needsPixelChecks, let check = view.check else { return nil }
    return try await stored(check, of: view.lineage.series, context)
  }

  /// Returns why the gate keeps one of these files from the learning of a campaign, or nil.
  package func refusalForCampaigns(of files: [FileID], in view: CaseView, _ context: CallContext)
    async throws -> Gate.Refusal?
  {
    let known = try await findings(in: view, context)
    for file in files.isEmpty ? [nil] : files.map(Optional.some) {
      let verdict = Gate.decide(view.gateCase(of: file, known), for: .campaign)
      if case .failure(let refusal) = verdict { return refusal }
    }
    return nil
  }

  private func stored(_ first: SeriesCheck, of series: SeriesID, _ context: CallContext)
    async throws -> CheckedPixels?
  {
    if first.pages == 0 { return CheckedPixels(first) }
    if var kept = known.withLock({ $0.use(series) }), kept.check.pagesDigest == first.pagesDigest {
      kept.check = first
      return kept
    }
    var check = first
    for _ in 0..<3 {
      var pages: [[UInt8]] = []
      for name in check.pageNames(of: series) {
        pages.append(try await read(name, context)?.typedValue ?? [])
      }
      if let findings = CheckedPixels(check, pages: pages) {
        keep(findings, of: series)
        return findings
      }
      // An owner has written the rows after the record was read.
      guard let newer: SeriesCheck = try await read(.check(series), context)?.value() else { break }
      check = newer
    }
    return nil
  }

  private func read(_ name: RowName, _ context: CallContext) async throws -> PlainRow? {
    let answer = try await rows.read(
      ReadRowsRequest(selection: .kind(.typed), id: name.id), context)
    return answer.rows.first { $0.name == name }.flatMap { try? answer.cipher.open($0) }
  }

  private func keep(_ findings: CheckedPixels, of series: SeriesID) {
    let bytes = findings.files.values.reduce(0) { $0 + 160 + 80 * $1.found.count }
    known.withLock { _ = $0.insert(findings, for: series, sizeBytes: bytes) }
  }
}
