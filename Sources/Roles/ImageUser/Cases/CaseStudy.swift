import Base
import Dicom
import ImagePipeline
import Messages
import RPC

/// The part of a case's study that a reader may see.
struct CaseStudy: Sendable {
  struct Slice: Equatable, Sendable {
    let image: ImageID
    let frame: UInt32
  }

  /// An object with pictures.
  struct Member: Sendable {
    let image: ImageID
    let isInSeries: Bool
    let number: UInt32
    let frames: UInt32
  }

  enum Extent {
    case study
    /// For other sites, because another series of the study may show the head.
    case series
    /// For heads of other sites, because a face can be rebuilt from a whole series.
    case neighbours
  }

  /// On each side of the found slice.
  static let neighbours = 2
  private static let maximumReach = 500

  let extent: Extent
  /// Of the found series, in order.
  let slices: [Slice]
  /// The objects that may be fetched whole.
  var files: [ImageID]

  /// - Parameter members: includes the found image.
  init(found: Slice, members: [Member], extent: Extent) {
    self.extent = extent
    let reach = extent == .neighbours ? Self.neighbours : Self.maximumReach
    let frames = Int(members.first { $0.image == found.image }?.frames ?? 1)
    if frames > 1 {
      let middle = Int(found.frame)
      slices = (middle - reach...middle + reach).filter { (0..<frames).contains($0) }
        .map { Slice(image: found.image, frame: UInt32($0)) }
      files = extent == .neighbours && slices.count < frames ? [] : [found.image]
    } else {
      let series = members.filter { $0.isInSeries && $0.frames <= 1 }
        .sorted { $0.number < $1.number }.map(\.image)
      let middle = series.firstIndex(of: found.image) ?? 0
      files = Array(series.prefix(middle + reach + 1).dropFirst(max(0, middle - reach)))
      slices = files.map { Slice(image: $0, frame: 0) }
    }
    // A part of a series would look like the whole, so a large study has the found series only.
    if extent == .study, members.count <= 2 * Self.maximumReach {
      let first = Set(files)
      files += members.map(\.image).filter { !first.contains($0) }
    }
  }
}

extension ImageUser {
  private static let maximumStudyObjects = 20_000

  /// Fetches an image for the page. Consent may have changed since the search.
  func fetchShown(_ image: ImageID, withFile: Bool, _ context: CallContext) async throws -> Opened {
    let opened = try await fetch(image, 0, withFile: withFile, context)
    guard !opened.sealed.withheld, opened.match?.isFalse != true else {
      throw RPCError(.notFound, "This case is no longer available.")
    }
    context.audit(images: [image.bytes])
    return opened
  }

  /// Also returns the text of a report among the objects of the study, or an empty one.
  func study(
    around found: CaseStudy.Slice, _ context: CallContext
  ) async throws -> (study: CaseStudy, report: String) {
    let opened = try await fetchShown(found.image, withFile: false, context)
    let (owner, dicom) = (opened.record.owner, opened.record.tags.dicom)
    var extent = CaseStudy.Extent.study
    if Identity.site(of: owner) != site, dicom != nil {
      extent = try await mayShowHead(found.image, context) ? .neighbours : .series
    }
    func member(_ image: ImageID, _ tags: ImageTags) -> CaseStudy.Member {
      CaseStudy.Member(
        image: image, isInSeries: tags.dicom?.seriesUid == dicom?.seriesUid,
        number: tags.dicom?.instanceNumber ?? 0, frames: tags.frames)
    }
    var (members, report) = ([member(found.image, opened.record.tags)], "")
    let token = opened.sealed.tokens?.study ?? []
    var (request, hasMore) = (ListOwnImagesRequest(), !token.isEmpty && dicom != nil)
    while hasMore, members.count < Self.maximumStudyObjects {
      let page = try await listing.page(request, owner: owner, study: token, context)
      for listed in page.images where !listed.withheld {
        // Masters could list any image under the token. The tags are authentic.
        guard let image = ImageID(listed.imageID), image != found.image, let tags = listed.tags,
          tags.dicom?.studyUid == dicom?.studyUid, tags.dicom?.patientID == dicom?.patientID
        else { continue }
        if tags.width > 0 { members.append(member(image, tags)) }
        if report.isEmpty, extent == .study { report = tags.labels[Label.report] ?? "" }
      }
      request.after = page.images.last?.imageID ?? []
      hasMore = page.more && !page.images.isEmpty
    }
    var study = CaseStudy(found: found, members: members, extent: extent)
    if dicom == nil { study.files = [] }
    return (study, report)
  }

  private func mayShowHead(_ image: ImageID, _ context: CallContext) async throws -> Bool {
    let opened = try await fetch(image, 0, withFile: true, context)
    defer { opened.memory?.leave() }
    let summary = try await offload { try? DicomObject(prefix: opened.file).summary }
    return summary?.isHead ?? true
  }
}
