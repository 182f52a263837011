import Base
import Cases
import Dicom
import Messages
import RPC
import SiteMessages

/// A stored DICOM object that has the UIDs of a study and a series. Its own UID may be empty.
package struct Instance: Sendable {
  package let id: FileID
  package let metadata: FileMetadata

  package init?(_ file: FileEntry?) {
    guard let file, let id = FileID(file.fileID), let metadata = file.metadata,
      let dicom = metadata.dicom,
      ![dicom.studyUid, dicom.seriesUid].contains("")
    else { return nil }
    self.id = id
    self.metadata = metadata
  }

  package var dicom: DicomAttributes { metadata.dicom ?? DicomAttributes() }

  /// Whether the user's daemon can convert this DICOM instance to Explicit VR Little Endian: its
  /// transfer syntax can be decoded, it is not damaged, and it has at most 256 MiB, the daemon's
  /// default limit.
  package var isConvertible: Bool {
    TransferSyntax.isReadable(dicom.transferSyntax) && metadata.damage.isEmpty
      && metadata.fileBytes <= 256 << 20
  }

  /// The UIDs of the instance's study, of its series and of the instance itself.
  package var uids: [String] { [dicom.studyUid, dicom.seriesUid, dicom.instanceUid] }
}

/// The DICOM objects that a person may open, for DICOMweb and for Query/Retrieve.
package struct Library: Sendable {
  package let site: Site
  /// The limit on the memory that parsed DICOM attributes take. A request reserves its bytes here
  /// before it parses a file's attributes.
  package let memory: AdmissionGate
  /// Whether lists may be 5 s behind, which saves the calls to the masters.
  package var mayLag = false

  private static let maximumSeries: UInt32 = 10_000

  package init(site: Site, memory: AdmissionGate) {
    self.site = site
    self.memory = memory
  }

  /// Returns the series of the studies with the given UIDs, by the UID of their study.
  ///
  /// If several sites have series with one Study Instance UID, only those of one site are returned:
  /// the person's own site, or else the site that stored its series first. So no site can add
  /// series to the study of another one.
  package func series(ofStudies uids: [String]) async throws -> [String: [SeriesEntry]] {
    var listed: [SeriesEntry] = []
    let named = uids.filter { $0.utf8.count <= SearchQuery.nameBytes }
    let longest = named.reduce(64) { max($0, $1.utf8.count) }
    let count = SearchQuery.nameBytes / longest
    for start in stride(from: 0, to: named.count, by: count) {
      let some = Array(named[start...].prefix(count))
      var request = ListSeriesRequest(
        filter: SeriesFilter(names: some), limit: Self.maximumSeries, recent: mayLag)
      var reply = try await site.list(request)
      if !reply.nextCursor.isEmpty {
        request.filter?.sites = [self.site.person.site]
        reply = try await site.list(request)
      }
      listed += reply.series.filter { some.contains(Instance($0.central)?.dicom.studyUid ?? "") }
    }
    return studies(in: listed)
  }

  /// Groups a listing by the UIDs of its studies, as ``series(ofStudies:)`` does.
  func studies(in listed: [SeriesEntry]) -> [String: [SeriesEntry]] {
    var found: [String: [SeriesEntry]] = [:]
    for entry in listed.reversed() {
      guard let uid = Instance(entry.central)?.dicom.studyUid else { continue }
      found[uid, default: []].append(entry)
    }
    return found.mapValues { series in
      let sites = series.map { CaseSummary($0).site }
      let first = zip(series, sites).min {
        $0.0.central?.storedAtMilliseconds ?? 0 < $1.0.central?.storedAtMilliseconds ?? 0
      }
      let site = sites.first { $0 == self.site.person.site } ?? first?.1
      return zip(series, sites).filter { $1 == site }.map(\.0)
    }
  }

  /// Returns the instances of a series in anatomical order. Throws `NotEnoughShadows` if a stored
  /// object cannot be read.
  package func instances(of series: SeriesEntry) async throws -> [Instance] {
    let found = try await readableInstances(of: series)
    guard found.unreadable == 0 else {
      throw RPCError(.notEnoughShadows, "a series cannot be read")
    }
    return found.instances
  }

  package func readableInstances(of series: SeriesEntry) async throws -> (
    instances: [Instance], unreadable: Int
  ) {
    var request = ListSeriesRequest(withFiles: true, ids: [series.central?.seriesID ?? []])
    request.recent = mayLag
    let files = try await site.list(request).files
    return (
      files.filter { !$0.isUnreadable }.compactMap(Instance.init).filter {
        !$0.dicom.instanceUid.isEmpty
      }, files.count(where: \.isUnreadable)
    )
  }
}

extension RPCError {
  /// Whether this error may concern only one file, so that a request for many files can go on with
  /// the next one. It is false for errors that would hit all files, such as a denied permission, an
  /// overload or a timeout.
  package var concernsOneFile: Bool {
    reason == .notEnoughShadows
      || ![
        .permissionDenied, .unauthenticated, .resourceExhausted, .unavailable, .deadlineExceeded,
        .cancelled, .aborted,
      ].contains(code)
  }
}
