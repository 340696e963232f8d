import{b as e,s as t}from"./Status-BRoES3KD.js";import{Mn as n}from"./vendor-ejBR5KXA.js";var r=n();function i({text:n}){let[i=``,...a]=n.split(`
`);return r.jsxs(r.Fragment,{children:[r.jsx(t,{text:e(i)}),a.length>0&&r.jsx(`samp`,{className:`cause-output`,role:`group`,"aria-label":`Output`,tabIndex:0,children:a.join(`
`)})]})}export{i as t};