/// The words of descriptions, code strings and names of devices. A finding is not among them, so
/// that a search for one is known to need reports.
extension Lexicon {
  package static let descriptions = Lexicon(
    [connectives, places, anatomy, technique, otherLanguages, agents],
    adding: Vocabulary.allowed.union(denials.words))
  static let codeStrings = Lexicon([AllowList.definedTerms, options], adding: descriptions.words)
  static let devices = Lexicon([makers, models, equipment], adding: codeStrings.words)

  private static let technique = """
    acc accelerated acq adult advanced aec af aidr aice all anat anatomical angiography angiogram
    ap art asc ascending asir asl asset auto average avg axi axis bb bh black blade bolus bravo
    breath breathhold bssfp btfe bw care cbf cbv ce cest ch chamber ciss clear cm coil col color
    colour combined comp composed con cont corr corrected correction cosmic cr cs csi ctac cube
    cuts dce de decubitus def default delay des desc descending detail dfc diff dir directions dis
    distortion dixon dki dl dlir dose double drive dsa dsc dual dw dyn dx early echo echoes eadc
    ecg edge efgre enh enhanced enhancement ep equilibrium erect es excretory exp expiration ext
    extension fa fast fat fb fe ff fgre fid field fieldmap fiesta fine first fisp fl flash flex
    flexion flow fm fmap fov fr free frfse fse ft full func functional fused fusion gad gado gated
    gating gradient grappa grase hb hd helical hf high hires hr hrct ideal idose image imaging imar
    imr inphase insp inspiration int interleaved interp inv inversion ip ipat iso isotropic iv kev
    kg kv kvp large late lava lge lm loc localiser locator long look locker low lr ls mac mag
    magnitude map mapping mar mas mask max mb mdixon me mean medic medium memprage merge mg min
    minip ml mm moco mode molli monitoring mosaic motion mp mph mrac mrs mrv ms mt mtc mtt multi
    multiband multiphase nac ac nd nephrographic neuro new norm normal obl off on opp opposed oop
    orig original ortho pat pc pcasl pdw pe perf pf phase plain plane planning pos position
    prep pro prone prop propeller protocol proton psir pwi quick rage range rapid rcbf rcbv recon
    reconstruction ref reformat reformatted reg repeat res resolve rest resting rev reverse rl rms
    rot rs run sa sagital sat saturation sax lax sbref scan scano scanogram screening sec segment
    semac sense seq sequence series sharp shim short si single sl slab slice small smart smooth sms
    space spair spc spect spectroscopy spin spir spiral spot ssfse ssh st standing star starvibe
    state static std stress sub subtraction supine suppression surview swan sweep syn synthetic task
    te tensor test thick thrive ti tirm tmax tomo tomosynthesis topo tr trace tracew tracker trans
    transversal trauma tricks trufi truefisp ttp turbo twist ultra unenhanced uni upright ute ven
    vessel view vista vmi vnc vol volume vr vrt water weighted weight bearing window xa xr xray ray
    lmlo rmlo lcc rcc lml rml xccl zoom zte cspine tspine lspine cap kub ctpa ctu ivp mammo
    mammography mammogram ultrasound abdpel chestabd cxr dmpr dwibs fatsuppressed fatsup kernel
    lungwindow mdct multiplanar noncon noncontrast nonenhanced nofs postcon postcontrast postgad
    precon precontrast pregad spinecho wc doppler radiograph portable mobile lordotic swimmers
    skyline sunrise mortise axillary outlet
    evar hct lbs ns op pasl rate relcbf relcbv sp wip
    """

  private static let otherLanguages = """
    nativ km kontrast kontrastmittel arteriell venös venoes portalvenös spät früh dünn dick
    transversal koronar coronar sagittal seitlich liegend stehend übersicht lungenfenster
    knochenfenster weichteilfenster fenster wt lf kf fettsättigung dynamik ebenen aufnahme
    injection inj contraste natif artériel tardif coupe profil face debout fines
    simple fase tardía contrasto basale mdc assiale coronale sagittale arteriosa venosa tardiva
    контраст контрастировани натив нативн артериальн венозн отсроченн фаз аксиальн кт мрт ку
    平扫 增强 动脉期 静脉期 门脉期 延迟期 轴位 横断位 冠状位 矢状位 定位像 薄层 肺窗 骨窗 纵隔窗 正位 侧位 压脂
    単純 造影 動脈相 門脈相 平衡相 正面 側面 脂肪抑制 조영 비조영 조영증강
    """

  private static let agents = """
    agent applied yes oral rectal ionic iodine iodinated barium gadolinium saline air gastrografin
    omnipaque iohexol visipaque iodixanol isovue iopamidol iopamiro solutrast ultravist iopromide
    optiray ioversol iomeron imeron iomeprol xenetix iobitridol accupaque dotarem clariscan
    gadoterate gadovist gadavist gadobutrol magnevist gadopentetate omniscan gadodiamide prohance
    gadoteridol multihance gadobenate primovist eovist gadoxetate elucirem vueway gadopiclenol
    sonovue lumason definity fluorodeoxyglucose fludeoxyglucose fluoride naf psma dotatate dotatoc
    fet flt fdopa fmiso choline florbetapir florbetaben flutemetamol pib mdp hdp mibi sestamibi
    tetrofosmin maa dtpa dmsa mibg hmpao ioflupane pertechnetate ammonia rubidium tc ga cu zr lu
    """

  /// The words that vendors write into Image Type, Scan Options and other code strings.
  private static let options = """
    acc add adc asym avg bsp cl colfa csa csaparallel csamanipulated ddt dis dnorm edr exp fil fm
    fsa fsl fsp fsr gdc helix hyperband imag mfsplit mrf mss nd npw opp osp pfp pjn proc relcbf
    relcbv relmtt retro rg sfs som spi sp ssfp trf ttest uca vasctof vb vframe we wsi thumbnail
    resampled iec dbdt stim normalized houndsfield hounsfield unit units seq ec xyz sharpen moco
    """

  private static let makers = """
    agfa aloka biospin bruker canon carestream cps cti elekta esaote fonar fuji fujifilm ge gehc
    gems general electric hamamatsu healthcare health healthineers hitachi hologic huron hyperfine
    imaging kodak eastman konica minolta leica biosystems aperio histech lorad marconi mec mediso
    medical medison mindray neusoft olympus picker philips planmeca planmed roche ventana samsung
    sectra shimadzu siemens sirona sonosite swissray systems topcon toshiba uih united varian zeiss
    meditec heidelberg engineering canon ziehm gevaert dentsply vatech optos nidek
    co company corp corporation gmbh inc ltd llc ag bv nv spa solutions
    """

  private static let models = """
    magnetom aera allegra altea amira avanto biograph cima concerto essenza espree fit harmony
    lumina mmr mct prisma sempra skyra sola sonata spectra symphony terra tim trio verio vida vision
    horizon quadra somatom alpha as ceed cite definition emotion force go naeotom now perspective
    scope sensation spirit top truepoint symbia intevo evo mammomat inspiration novation revelation
    ysio multix luminos axiom aristos artis zee icono fluorospot compact acuson sequoia antares
    syngo signa architect artist creator excite explorer genesis hde hdx hdxt hero pioneer premier
    uhp voyager brivo discovery optima lightspeed brightspeed hispeed revolution apex ascend
    frontier maxima gsi vct qx qxi lx iq mi ste rx dst elite select infinia millennium senographe
    essential pristina definium proteus innova logiq logiqe logiqp logiqs vivid voluson advance
    rhapsode achieva ambition dstream elition gyroscan ingenia intera multiva panorama hfo nt
    prodiva cx brilliance big bore ict incisive ingenuity iqon core mx idt gemini tf vereos
    brightview allura xper azurion diagnost digitaldiagnost mobilediagnost eleva microdose affiniti
    epiq iu ie aquilion activion alexion asteion astelion lightning prime precision serve exceed
    vantage titan galan orian elan fortian centurian mrt excelart aplio xario xpress gx infinix cxdi
    celesteion airis aperto echelon oasis oval scenaria supria arietta amulet innovality fcr fdr
    acselerate selenia dimensions drx evolution ascend directview aerodr regius radspeed mobiledart
    umr uct umi uexplorer omega neuviz biospec pharmascan swoop resona cirrus spectralis triton
    maestro nanozoomer scanscope pannoramic gt ecat exact hrrt truebeam halcyon promax orthophos
    """

  /// The words in names of sequences, kernels, filters, coils and software.
  private static let equipment = """
    ep epfid epse epir epi seepi tse tseb tser tir tirb tfl tfi fl fldyn spc spcr spcir spir swi
    haste ciss de me fm qtse tgse rr ns pfi re resolve gre fsp efgre fgre fiesta ssfse research
    boneplus bonep chst tsebr tsevfl tsew psif dess detail edge lung soft smooth std stnd ultra
    bowtie fil flat wedge large medium small cu al ec allpass ramp gauss osem psf fbp vpfx vphd
    qclear blob ub uc ya yb yc yd ye yf array matrix headneck spdr speeder qd quad quadrature nova
    hns hap ha hp tcs rm gem torso cardiac flex ds dstream nv nvarray hrbrain hdbrain vtc tx rx txrx
    element elements channel software release version ver sw pack apl dv xa va vb vd ve ea sp dd
    model based convolution
    """
}
