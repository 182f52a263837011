import Base
import Cases
import Messages
import SiteClient
import SiteMessages
import Tables
import Terminal

/// The cases on which encoders are compared: one picture of each, with its report.
struct ReportedCases: Sendable {
  struct Case: Sendable {
    /// A name that is equal for the cases of one patient.
    let patient: String
    let report: String
    var labels: [Label] = []
    var kind = PictureKind(nil)
    /// The circumstances that can go with a finding, as in `FindingExample.setup`.
    var setup = ["", "", ""]
    /// Returns the picture's file.
    let file: @Sendable () async throws -> [UInt8]
  }

  private(set) var cases: [Case] = []
  private var definitions = StarterList.all.flatMap(\.findings)

  private static let maximumFileBytes = 256 << 20

  /// The findings that suit the kinds of these pictures, each name once.
  var findings: [FindingDefinition] {
    let kinds = Set(cases.map(\.kind))
    let others = StarterList.all.filter { !kinds.contains(where: $0.kind.isCompatible) }.map(\.name)
    var names: Set<String> = []
    return definitions.filter {
      !$0.isOff && !others.contains($0.source) && names.insert($0.name).inserted
    }
  }

  /// Lists the latest own series that have a report, without withheld patients. Their pictures are
  /// fetched later, and only into memory.
  init(of site: Site, named name: String, modalities: [String], limit: Int) async throws {
    let site = site.with(purpose: .browsing)
    var filter = SeriesFilter(sites: [name], searchable: true).with(.modality, modalities)
    filter.labels = [Label(key: Label.report, value: "")]
    definitions = try await site.findings(after: nil).definitions
    for series in try await site.list(ListSeriesRequest(filter: filter, limit: UInt32(limit)))
      .series
    {
      guard let central = series.central, let report = series.labels[Label.report],
        central.metadata?.fileBytes ?? 0 <= Self.maximumFileBytes
      else { continue }
      var one = Case(patient: central.patientID.hex, report: report) {
        var bytes: [UInt8] = []
        _ = try await site.download(GetFileRequest(fileID: central.fileID)) { bytes += $1 }
        return bytes
      }
      one.labels = series.labels
      one.kind = PictureKind(central.metadata?.dicom)
      one.setup = PictureSetup.values(of: central, labels: series.labels) ?? one.setup
      cases.append(one)
    }
  }

  /// Reads the first rows with a report from the manifests of these folders. Blocks on the disk.
  init(folders: [String], limit: Int) throws {
    for folder in folders {
      let manifest = folder + "/manifest.csv"
      let bytes = try Runtime.disk.read(manifest, maximumBytes: Self.maximumFileBytes)
      let table: InputTable
      do {
        table = try InputTable(bytes, wanted: "no columns path and report") {
          $0.contains("path") && $0.contains("report")
        }
      } catch { throw CommandFailure(.badInput, printable("\(manifest): \(error)")) }
      for row in table where cases.count < limit {
        let cells = Dictionary(zip(table.titles, row.fields)) { first, _ in first }
        guard let path = cells["path"], let report = cells["report"], !report.isEmpty else {
          continue
        }
        let group = cells["group"].flatMap { $0.isEmpty ? nil : $0 } ?? path
        cases.append(
          Case(patient: "\(folder)/\(group)", report: report) {
            try await blocking {
              try Runtime.disk.read("\(folder)/\(path)", maximumBytes: Self.maximumFileBytes)
            }
          })
      }
    }
  }
}
